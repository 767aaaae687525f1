# The sig-instrumentation tests of the group `wider` that the runner never runs, by reason.
- reason: It reads /metrics/slis, which control nodes do not serve.
  tests:
    - "[sig-instrumentation] MetricsGrabber should grab all metrics slis from API server."
