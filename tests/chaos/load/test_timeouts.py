"""Test that a request that timed out says whether packets were lost or a process did not run."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
import time

import pytest

from tests.chaos.checkers import data_plane, sample, services
from tests.chaos.evidence import InjectedFault, ProbeType, ProcessStall, Request
from tests.chaos.faults import Fault, Kind
from tests.chaos.load import census, prober, workload


def test_the_prober_tells_a_silent_server_from_a_lost_handshake() -> None:
    # The first connection fills the queue, and the kernel then drops the second one's SYN.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server:
        for expected in ("after the server's kernel acknowledged", "in the TCP handshake"):
            with pytest.raises(TimeoutError, match=expected):
                prober.ask_service(*server.getsockname(), workload.HOST, 0.3)


def test_the_census_reports_a_server_that_did_not_run(capsys: pytest.CaptureFixture[str]) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as stopped:
        stopped.send_signal(signal.SIGSTOP)
        os.waitpid(stopped.pid, os.WUNTRACED)
        commands, waits = {str(stopped.pid): ["httpd"], str(os.getpid()): ["haproxy"]}, {}
        for _ in range(3):
            census.report_stalls(waits, commands)
            time.sleep(census.STALL_MIN_S)
        stopped.kill()
    census.report_stalls(waits, commands)
    _, kind, _, server, cause = json.loads(capsys.readouterr().out)
    assert (kind, server) == ("stall", "httpd") and cause.startswith("was blocked in")


def test_a_stall_explains_a_failure_and_does_not_excuse_it() -> None:
    evidence = sample.good()
    evidence.injected = [InjectedFault(Fault(Kind.OUTAGE, ("control-1",)), 1000, 1100, 1101)]
    evidence.requests = [Request(1050, 1, "node-1", ProbeType.SERVICE, False, "timed out")]
    evidence.stalls = [
        ProcessStall(at_s, "node-2", 1.5, "httpd", "waited for a CPU") for at_s in (1040, 1050.1)
    ]
    for result in (services.check(evidence, workload.SERVICE), data_plane.check(evidence)):
        (violation,) = result.violations
        assert violation.sentence.endswith(
            "timed out (meanwhile, httpd on node-2 waited for a CPU for 1.5 s)"
        )
