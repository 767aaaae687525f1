"""Turns the state of a control node into Prometheus metrics.

`collector` lists the metrics of /metrics, and `state` serves those of /metrics/state. Components
only keep plain numbers, and must not import this package.

/metrics is rendered in a thread. Its code may read numbers and copy a dictionary or list in one
call, but must not loop over a collection that the event loop changes.
"""
