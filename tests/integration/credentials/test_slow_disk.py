"""Test that the agent's event loop, which sends the heartbeats, does not wait for the disk."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from holdfast.api.local import machine_identity
from tests.support.cluster import cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]


def test_credentials_and_the_identity_are_flushed_in_threads(tmp_path: Path) -> None:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        (agent,), trace = lab.pids("holdfast.node"), tmp_path / "trace"
        pattern = f"nodes/*/{machine_identity.FILE}"
        until(lambda: any(lab.data_dir.glob(pattern)), "the machine's identity")
        (identity,) = lab.data_dir.glob(pattern)
        argv = "strace", "-fy", "--trace=fsync", "--signal=none", f"-o{trace}", f"-p{agent}"
        with subprocess.Popen(argv, stderr=subprocess.PIPE) as strace:
            try:
                assert b"attached" in strace.stderr.readline()
                identity.unlink()
                lab.holdfast("cluster", "rotate-ca", "--overlap=1s")
                until(identity.exists, "the machine's identity")
            finally:
                strace.terminate()
    flushes = trace.read_text().splitlines()
    assert any("/credentials/" in line for line in flushes)
    assert not [line for line in flushes if line.split()[0] == str(agent)]
