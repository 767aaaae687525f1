"""Node-pressure eviction: react when the node runs low on memory, disk space or PIDs.

`manager` reads the available resources, and `pressure` compares them with `thresholds`. The manager
then sets the node's conditions, reclaims unused resources, and evicts the pod that `ranking` puts
first. System pods are evicted last rather than never, because the OOM killer would otherwise
choose.
"""
