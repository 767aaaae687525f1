"""The main job on a machine that has the current containerd, as Docker's package installs it."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from tests.integration.deploys.laptops import Laptop
from tests.integration.node import containerds
from tests.machines import packages, sets
from tests.support.installed_cluster import FIRST, InstalledCluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(2400)]

VERIFIERS = "/opt/containerd/image-verifier/bin"
START = """\
trap exit TERM
echo %s >>/data/index.html
/busybox httpd -f -p 8080 -h /data & wait
"""
"""Each version adds its name to the page, which is in the volume."""
COMPOSE_FILE = """\
name: shop
services:
  web:
    build: .
    restart: unless-stopped
    volumes: [data:/data]
    deploy: {update_config: {monitor: 5s}}
volumes:
  data:
"""


def install_containerd(cluster: InstalledCluster) -> None:
    """Replace Debian's programs, and write the configuration of Docker's package."""
    cluster.run(FIRST, "systemctl", "stop", "containerd")
    root = cluster.machines.root(FIRST)
    for program in containerds.directory().iterdir():
        shutil.copy(program, root / "usr/bin")
    (root / "etc/containerd/config.toml").write_text('disabled_plugins = ["cri"]\n')
    cluster.run(FIRST, "systemctl", "start", "containerd")


def test_a_compose_project_is_deployed_served_and_changed(folder: Path) -> None:
    containerds.build()
    with sets.booted(1, same=True, prepared=True) as machines:
        cluster = InstalledCluster(machines)
        install_containerd(cluster)
        packages.install(machines, cluster.names)
        cluster.holdfast("init")
        (node,) = cluster.items("nodes")
        runtime = node["status"]["nodeInfo"]["containerRuntimeVersion"]
        assert runtime.startswith(f"containerd://{containerds.CURRENT.removeprefix('v')}"), runtime
        print(runtime)  # noqa: T201

        laptop = Laptop(cluster, folder)
        (folder / "compose.yaml").write_text(COMPOSE_FILE)
        output, _ = laptop.release(START % "one", "--host=shop.test", "--issuer=cluster-ca")
        assert output.endswith("\nhttps://shop.test/\n"), output
        laptop.await_page("one")
        output, _ = laptop.release(START % "two")
        assert output.endswith("\nhttps://shop.test/\n"), output
        laptop.await_page("one\ntwo")

        # This is what Holdfast 0.5 left on such a machine.
        cluster.run(FIRST, "sh", "-ec", f"mkdir -p {VERIFIERS}; mv /opt/cni/bin/* {VERIFIERS}")
        print(cluster.holdfast("repair", "--yes"))  # noqa: T201
        assert not cluster.run(FIRST, "ls", VERIFIERS)
        output, _ = laptop.release(START % "three")
        assert output.endswith("\nhttps://shop.test/\n"), output
        laptop.await_page("one\ntwo\nthree")
