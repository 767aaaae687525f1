"""An encrypted `holdfast up` cluster can be stopped and started again."""

from __future__ import annotations

import pytest

from tests.support.cluster import started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]


def test_an_encrypted_cluster_starts_again_after_down():
    with started_cluster("--nodes", "2") as lab:
        lab.holdfast("network", "encryption", "wireguard")
        lab.holdfast("down")
        lab.holdfast("up", "--detach")
        assert "Encrypted" in lab.holdfast("get", "clusternetwork")
