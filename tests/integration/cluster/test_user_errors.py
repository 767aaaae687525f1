"""Test that user errors on a real cluster give one clear message and break nothing else.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it. `lab.refused(...)` runs
a command that must fail, and returns its error message.
"""

from __future__ import annotations

import subprocess

import pytest

from tests.machines.light.services import wait_for_backends
from tests.machines.namespaces import ROOT
from tests.support.cluster import assert_no_network, cluster, started_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


def test_two_clusters_one_after_the_other() -> None:
    """The second cluster owns the network, and commands for the first one do not disturb it."""
    with cluster() as lab:
        first = ("--data-dir", f"{lab.data_dir}1")
        kubeconfig = ("--kubeconfig", f"{lab.data_dir}1/admin.kubeconfig")
        try:
            lab.holdfast("up", "--detach", *first)
            lab.holdfast("apply", "-f", "-", *kubeconfig, stdin=HOST_PORT)
            lab.holdfast("wait", "--for=condition=Ready", "pod/open", *kubeconfig)
            lab.holdfast("down", *first)
            assert_no_network(lab)
            lab.holdfast("up", "--detach", "--nodes", "2")
            lab.holdfast("apply", "-f", str(ROOT / "examples/web.yaml"))
            lab.holdfast("rollout", "status", "deployment/web", "--timeout=60s")
            url = wait_for_backends(lab, "web")
            error = lab.refused("up", "--detach", *first)
            assert f"holdfast down --data-dir {lab.data_dir}`" in error
        finally:
            lab.holdfast("down", "--purge", *first)
        assert len({lab.run("curl", "-sf", "-m", "20", url) for _ in range(40)}) == 3


HOST_PORT = """
apiVersion: v1
kind: Pod
metadata: {name: open}
spec:
  containers:
    - name: main
      image: localhost/holdfast-demo:1
      ports: [{containerPort: 8080, hostPort: 8088}]
"""


def test_a_failed_up_reports_the_cause_and_cleans_up() -> None:
    with cluster() as lab:
        error = lab.refused("up", "--detach", "--data-dir", "/tmp/" + "x" * 100)
        assert "--data-dir" in error, "the path is too long for a Unix socket"
        argv = [*lab.home.entering, "python3", "-c", _LISTEN]
        with subprocess.Popen(argv, stdout=subprocess.PIPE) as listener:
            try:
                assert listener.stdout is not None
                assert listener.stdout.readline() == b"ready\n"
                error = lab.refused("up", "--detach", "--port", "7444")
            finally:
                listener.kill()
        assert "7444" in error
        assert "already in use" in error


_LISTEN = """
import socket, time
s = socket.socket(); s.bind(("127.0.0.1", 7444)); s.listen(); print("ready", flush=True)
time.sleep(600)
"""


def test_a_corrupt_data_directory() -> None:
    with started_cluster("--runtime", "hollow") as lab:
        lab.holdfast("down")
        database = lab.data_dir / "control" / "store.db"
        for path in database.parent.glob("store.db*"):
            if path.suffix != ".db":
                path.unlink()
        database.write_bytes(b"this is no database" * 100)
        error = lab.refused("up", "--detach")
        assert "store.db" in error
        assert database.read_bytes().startswith(b"this is no database")
