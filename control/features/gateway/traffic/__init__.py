"""The leader's view of the requests that the gateways forward.

- `series` keeps the totals and a rolling window of each series, from the gateways' reports.
- `exposition` presents them to Prometheus.
- `monitor` serves the gateways' streams, and answers the autoscalers' questions.
- `finished` converts reports for the controllers that count requests, and `histograms` gives them
  the requests that pods have measured themselves.
- `log_reader` reads a route's log from all gateways, and `service` has the gRPC methods.

Nothing here is stored: a new leader starts from nothing. `control.features.usage` keeps a day of
counts.

The controller runner delivers each `FinishedRequests` once to every `RequestObserver`, which is how
objectives and rollouts see traffic.
"""
