"""Probes of what pods and clients depend on: DNS, Services, host ports, gateways and the API.

`targets` chooses them, `device` and `handshakes` send them, `misses` counts the results, and
`prober` runs the rounds. No TCP handshake is completed, so no application sees a connection. The
paths between nodes are probed by `routes.prober`.
"""
