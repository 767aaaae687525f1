"""Turns the state of a control node into Prometheus metrics.

`collector` lists the metrics of /metrics. Components only keep plain numbers, and must not import
this package.
"""
