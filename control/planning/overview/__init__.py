"""Live summaries of the cluster, for the dashboard and for `holdfast why` without arguments.

`tracker` follows the cache while anyone watches, and remembers the few pods and Events that may
indicate a problem. `scope` is one caller's view for one summary. `faults` decides when a pod or a
workload counts as failing. `problems`, `applications`, `tree` and `nodes` each build one reply, in
time slices. The sentences come from `diagnosis` and `readiness`, so they are those of `why`.
"""
