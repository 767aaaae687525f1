"""The executor performs each request once, wherever it is interrupted."""

from __future__ import annotations

import contextlib
from pathlib import Path

import pytest

from holdfast.api.features.machines.spool import RequestSpool
from holdfast.api.machines.v1.machines_pb2 import MachineRequest
from holdfast.cli.features.machines import executor

ACTIONS = {"Test": f"{__name__}:act"}


class PowerCut(BaseException):
    """Ends the executor without any clean-up."""


def act(request: MachineRequest, attempt: executor.ActionAttempt) -> str:
    with (attempt.directory / "calls").open("a") as calls:
        calls.write(f"{request.id} ")
    if request.id == "fails":
        raise executor.ActionError("NoLuck", "it failed")
    if request.id == "cut" and not attempt.rebooted:
        raise PowerCut
    return "done"


@pytest.fixture
def spool(tmp_path: Path) -> RequestSpool:
    (tmp_path / "requests").mkdir()
    return RequestSpool(tmp_path)


def run(spool: RequestSpool, name: str, boot: str = "1", action: str = "Test") -> tuple[str, str]:
    spool.submit(MachineRequest(id=name, action=action))
    with contextlib.suppress(PowerCut):
        executor.execute(spool, boot, ACTIONS)
        assert not [*(spool.directory / "requests").iterdir()]
    result = spool.journal().result
    return result.phase, result.reason


def test_a_finished_request_is_never_repeated(spool: RequestSpool) -> None:
    assert run(spool, "a") == ("Succeeded", "")
    assert run(spool, "fails") == run(spool, "fails") == run(spool, "a") == ("Failed", "NoLuck")
    for leftover in (MachineRequest(id="a", action="Test").SerializeToString(), b"\xff damaged"):
        (spool.directory / "requests/next").write_bytes(leftover)
        run(spool, "a", boot="2")
    assert (spool.directory / "calls").read_text() == "a fails "


def test_an_interrupted_request_ends_before_the_next_begins(spool: RequestSpool) -> None:
    assert run(spool, "cut") == ("Running", "")
    assert run(spool, "next", boot="2") == ("Succeeded", "")
    assert (spool.directory / "calls").read_text() == "cut cut "


def test_attempts_are_limited_and_unknown_actions_fail(spool: RequestSpool) -> None:
    results = [run(spool, "cut") for _ in range(executor.ATTEMPTS_MAX + 1)]
    assert results[-2:] == [("Running", ""), ("Failed", "Interrupted")]
    assert run(spool, "b", action="Dance") == ("Failed", "UnknownAction")
