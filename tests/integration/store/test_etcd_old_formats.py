"""Tests that a sole control node opens what an earlier release has stored in a real etcd."""

from __future__ import annotations

from contextlib import ExitStack
from pathlib import Path

import pytest

from holdfast.api import release
from tests.integration.versions import builds
from tests.integration.versions.cluster import cluster
from tests.support.etcd_servers import EtcdServers

pytestmark = pytest.mark.integration

SECRET = "{apiVersion: v1, kind: Secret, metadata: {name: password}, data: {value: aG9yc2U=}}"


@pytest.mark.parametrize("commit", ["a09a1d2", builds.UNSUPPORTED], ids=["format 1", "format 12"])
def test_a_sole_control_node_raises_an_old_store(tmp_path: Path, commit: str) -> None:
    (tree := tmp_path / "tree").mkdir()
    old = builds.released(tree, commit)
    with cluster() as local_cluster, ExitStack() as stack:
        servers = EtcdServers(tmp_path / "etcd")
        stack.callback(servers.stop)
        servers.start()
        member = local_cluster.members["c1"] = local_cluster.newcomer(
            "--store", f"etcd://{servers.hosts}/old"
        )
        member.start(old)
        local_cluster.holdfast("apply", "-f", "-", build=old, stdin=SECRET)
        member.stop()

        member.start(builds.CURRENT)
        local_cluster.holdfast("create", "configmap", "written")
        assert "aG9yc2U=" in local_cluster.holdfast("get", "secret", "password", "-o", "yaml")
        assert f"(format {release.OLDEST_FORMAT})" in local_cluster.holdfast("cluster", "status")
