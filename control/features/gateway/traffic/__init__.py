"""The leader's view of the requests that the gateways forward.

- `series` keeps the totals and a rolling window of each series, from the gateways' reports.
- `usage` summarizes them for `holdfast top routes`, and `exposition` for Prometheus.
- `monitor` serves the gateways' streams, and answers the autoscalers' questions.
- `finished` converts reports for the controllers that count requests, and `histograms` gives them
  the requests that pods have measured themselves.
- `access_logs` reads a route's log from all gateways.

Nothing here is stored: a new leader starts from nothing. `control.features.usage` keeps a day of
counts.
"""
