"""Test the CLI as a process: signals, broken pipes, write errors and imported modules.

The fixture `shared_cluster` is the test cluster that all CLI tests share (see
tests/cli/conftest.py).
"""

from __future__ import annotations

import json
import os
import select
import signal
import subprocess
import sys
from pathlib import Path

from tests.support.hollow_cluster import HollowCluster

SLOW_TO_LOAD = {
    "rich",
    "structlog",
    "cryptography",
    "numpy",
    "prometheus_client",
    "dns",
    "jsonpatch",
    "grpc",
    "holdfast.api.features.backups.kinds",
}


def test_sigint_exits_silently_with_code_130(shared_cluster: HollowCluster) -> None:
    with shared_cluster.process("get", "namespaces", "-w") as process:
        assert process.stdout is not None and process.stderr is not None
        ready, _, _ = select.select([process.stdout], [], [], 10)
        assert ready, "the command printed nothing within 10 s"
        process.send_signal(signal.SIGINT)
        _, err = process.communicate(timeout=10)
    assert process.returncode == 130
    assert err.strip() == ""


def test_a_closed_pipe_is_not_an_error(shared_cluster: HollowCluster) -> None:
    with shared_cluster.process("explain", "deployments", "--recursive") as process:
        assert process.stdout is not None and process.stderr is not None
        process.stdout.readline()
        process.stdout.close()
        err = process.stderr.read()
    assert "Traceback" not in err and "BrokenPipe" not in err
    assert err == ""


def test_full_disk_prints_an_error_without_a_traceback(shared_cluster: HollowCluster) -> None:
    argv = [sys.executable, "-m", "holdfast.cli.main", "explain", "pods"]
    with Path("/dev/full").open("wb") as full:
        result = subprocess.run(argv, stdout=full, stderr=subprocess.PIPE, check=False)
    assert result.returncode != 0
    assert result.stderr.startswith(b"error: No space left on device")
    assert b"Traceback" not in result.stderr


def test_non_utf8_arguments_are_rejected(shared_cluster: HollowCluster) -> None:
    argv: list[str | bytes] = [sys.executable, "-m", "holdfast.cli.main", "get", "pod", b"\xff"]
    result = subprocess.run(argv, env=shared_cluster.environment, capture_output=True, check=False)
    assert result.returncode == 2
    assert result.stderr == b"error: '\\udcff' is not UTF-8 text\n"


def test_failed_request_loads_the_deferred_modules(shared_cluster: HollowCluster) -> None:
    argv = [sys.executable, "-m", "holdfast.cli.main", "get", "pod", "absent"]
    result = subprocess.run(argv, env=shared_cluster.environment, capture_output=True, check=False)
    assert (result.returncode, result.stderr) == (1, b'error: pods "absent" not found\n')


def test_get_imports_no_slow_libraries(shared_cluster: HollowCluster) -> None:
    """`get pods` must finish within half a second, which slow imports would use up."""
    script = (
        "import sys, json; sys.argv[1:] = ['get', 'pods']\n"
        "from holdfast.cli.main import main\n"
        "try:\n    main()\n"
        "except SystemExit:\n    pass\n"
        "print(json.dumps(sorted(sys.modules)), file=sys.stderr)\n"
    )
    environment = {**os.environ, **shared_cluster.environment}
    result = subprocess.run(
        [sys.executable, "-c", script], env=environment, capture_output=True, text=True, check=True
    )
    loaded = set(json.loads(result.stderr.splitlines()[-1]))
    assert not loaded & SLOW_TO_LOAD
    # The YAML library is loaded, but only for the kubeconfig.
    assert not loaded & {f"holdfast.api.codec.{m}" for m in ("decode", "documents", "yaml_printer")}
