"""Test that planned pod stops lose no requests, even if the application exits on SIGTERM."""

from __future__ import annotations

import pytest

from tests.machines.light import abrupt_server
from tests.support.cluster import cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


def test_no_request_is_lost_in_a_rollout_a_drain_and_a_scale_down() -> None:
    # Four replicas, under a load of 200 requests per second.
    with cluster() as lab, abrupt_server.deploy_under_traffic(lab, 4, 200) as outcomes:
        abrupt_server.rolling_restart(lab)
        abrupt_server.drain(lab)
        abrupt_server.scale(lab, 1)
    assert not outcomes.failed, outcomes.failed
    assert outcomes.answered > 500
