"""The `kube_*` metrics of kube-state-metrics, computed from the cache for each scrape.

`endpoint` serves them. `pods`, `workloads` and `cluster` list the families of each kind, in the
terms that `samples` defines.
"""
