"""Test this release's application commands against a control node that lacks the kinds."""

from __future__ import annotations

import subprocess

import pytest

from tests.integration.versions import builds
from tests.support.hollow_cluster import hollow_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

PROJECT = """
name: shop
services:
  web: {image: web, restart: always, deploy: {update_config: {monitor: 1s}}}
"""
CHANGES = (
    "deploy -f compose.yaml",
    "deploy --image=blog --host=blog.test",
    "compose up -d",
    "compose down",
    "app set A=1",
    "app undo",
    "app remove",
)


def test_an_application_can_be_seen_but_not_changed_until_the_upgrade_is_over(
    tmp_path, monkeypatch
):
    for name in ("old", "cluster"):
        (tmp_path / name).mkdir()
    old = builds.released(tmp_path / "old")
    monkeypatch.chdir(tmp_path)
    (tmp_path / "compose.yaml").write_text(PROJECT)
    with hollow_cluster(tmp_path / "cluster", environment=old.environment) as cluster:
        deploy = old.argv("cli.main", f"--kubeconfig={cluster.kubeconfig}", *CHANGES[0].split())
        subprocess.run(deploy, env=old.environment, check=True, capture_output=True)
        pods = cluster.run("compose", "ps", "-q")
        assert pods.startswith("web-")
        cluster.run("compose", "logs")
        assert cluster.run("app", "list").splitlines()[1].split()[:2] == ["shop", "1/1"]
        cluster.run("create", "rolebinding", "dev", "--clusterrole=edit", "--user=dev")
        for command in CHANGES:
            error = cluster.refused("--as=dev", *command.split())
            assert "`holdfast upgrade finish`" in error, command
        assert cluster.run("compose", "ps", "-q") == pods
