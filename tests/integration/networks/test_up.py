"""The network flags of `holdfast up`."""

from __future__ import annotations

import pytest

from holdfast.api.objects.node_network import NAT_ADDRESS
from tests.integration.networks import workloads
from tests.support.cluster import cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]
PHASE = ("get", "clusternetwork", "default", "-ojsonpath={.status.phase}")


def test_up_sets_the_encryption_only_when_asked() -> None:
    with cluster() as lab:
        lab.holdfast(
            "up", "--detach", "--nodes=2", "--encryption=wireguard", "--pod-routing=tunnel"
        )
        assert lab.holdfast(*PHASE) == "Encrypted"
        assert NAT_ADDRESS not in lab.holdfast("get", "nodes", "-ojson")
        lab.holdfast("up", "--detach")
        assert lab.holdfast(*PHASE) == "Encrypted"
        lab.holdfast("up", "--detach", "--encryption=none")
        assert lab.holdfast(*PHASE) == "Off"
        workloads.wait_for_output(lab, "check network", "vxlan")
