"""Test the Python Kubernetes client libraries and kopf by running the scripts in programs/.

Each script runs in its own process, with the kubeconfig that the control node wrote. The fixture
`shared_cluster` is a running cluster. Its `inside` returns a runner for the `holdfast` CLI in a new
namespace.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.hollow_cluster import HollowCluster

PROGRAMS = Path(__file__).with_name("programs")
TIMEOUT_S = 50


@pytest.fixture(autouse=True)
def _own_temporary_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Some of the libraries leave the kubeconfig's key and certificates in temporary files."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))


@pytest.mark.parametrize("library", ["kr8s", "kubernetes", "kubernetes_asyncio", "lightkube"])
def test_client_library(shared_cluster: HollowCluster, library: str) -> None:
    namespace = library.replace("_", "-")
    namespaced = shared_cluster.inside(namespace)
    result = subprocess.run(
        [sys.executable, PROGRAMS / f"with_{library}.py", namespace],
        env=namespaced.environment,
        stderr=subprocess.PIPE,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 0, result.stderr


def test_kopf_operator(shared_cluster: HollowCluster) -> None:
    namespaced = shared_cluster.inside("kopf")
    command = [sys.executable, "-m", "kopf", "run", "--standalone", "-n", "kopf"]
    operator = subprocess.Popen(
        [*command, PROGRAMS / "operator_with_kopf.py"],
        env=namespaced.environment,
        stderr=subprocess.PIPE,
        text=True,
    )
    with operator:
        try:
            namespaced.run("create", "configmap", "one", "--from-literal=a=1")
            namespaced.run("label", "configmap", "one", "tended=yes")
            get_args = ("get", "configmap", "one", "-o", "jsonpath={.metadata.annotations}")
            namespaced.eventually('"was":"1"', *get_args)
            namespaced.run("patch", "configmap", "one", "-p", '{"data":{"a":"2"}}')
            namespaced.eventually('"is":"2"', *get_args)
            namespaced.run("delete", "configmap", "one")
            namespaced.eventually("seen for the last time", "get", "events")
        finally:
            operator.terminate()
            _, stderr = operator.communicate(timeout=TIMEOUT_S)
    assert "Traceback" not in stderr, stderr
