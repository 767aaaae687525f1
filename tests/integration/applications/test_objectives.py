"""Test that the Prometheus histogram of a real pod reaches `get slo` with the exact counts."""

from __future__ import annotations

import pytest

from tests.support.cluster import cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

OBJECTIVE = """
apiVersion: holdfast.dev/v1
kind: ServiceLevelObjective
metadata: {name: web}
spec:
  percent: 99%
  latency: 200ms
  mode: Report
  selector: {app: web}
  histogram: {name: latency_seconds, selector: handler=api, errors: code=500}
"""
# Of the 1,000 requests that the objective selects, 3 are slow and 2 have failed.
WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata:
      labels: {app: web}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "9100"}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: main
          image: localhost/holdfast-demo:1
          command: [sh, -c]
          args:
            - |
              mkdir /exposed
              cat > /exposed/metrics <<END
              # TYPE latency_seconds histogram
              latency_seconds_bucket{handler="api",code="200",le="0.2"} 995
              latency_seconds_bucket{handler="api",code="200",le="+Inf"} 998
              latency_seconds_bucket{handler="api",code="500",le="0.2"} 2
              latency_seconds_bucket{handler="api",code="500",le="+Inf"} 2
              latency_seconds_bucket{handler="health",code="200",le="0.2"} 40
              latency_seconds_bucket{handler="health",code="200",le="+Inf"} 70
              END
              exec httpd -f -p 9100 -h /exposed
"""


def test_a_histogram_is_counted_exactly() -> None:
    with cluster() as lab:

        def status(field: str) -> str:
            return lab.holdfast("get", "slo/web", "-o", f"jsonpath={{.status.{field}}}").strip()

        lab.holdfast("up", "--detach")
        # The first scrape of a pod that is older than the objective would only be a baseline.
        lab.apply(OBJECTIVE)
        until(lambda: status("observedGeneration"), "the objective has a status")
        lab.apply(WEB)
        until(lambda: status("attainment"), "the pod's requests are counted")
        assert (status("requests"), status("badRequests")) == ("1000", "5")
        assert {"web", "99.5%", "200ms", "50%"} <= set(lab.holdfast("get", "slo").split())
