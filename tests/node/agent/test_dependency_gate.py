"""Test that pods wait for their dependencies after a node's start, but never for long."""

from __future__ import annotations

import pytest

from holdfast.api.rpc.v1.sessions_pb2 import PolicyCheck, PolicyCheckResult
from holdfast.node.agent import dependency_gate
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime.interface import Sandbox
from tests.node.machine.driver import pod

WAITING = "Waiting for service/db after the node's start"


async def reports(answers: list[str | None], *sandboxes_ready: bool) -> list[str]:
    """Pass the gate with a leader that repeats its last answer. None stands for no answer."""

    async def send(_check: PolicyCheck) -> PolicyCheckResult | None:
        answer = answers.pop(0) if len(answers) > 1 else answers[0]
        return None if answer is None else PolicyCheckResult(pending=answer)

    gate, reported = dependency_gate.DependencyGate(send), []
    found = [Sandbox("s", "uid", "p", "default", 0, ready, 0.0, {}) for ready in sandboxes_ready]
    gate.begin({sandbox.uid for sandbox in found}, found)
    await gate.wait(PodMachine(pod(), 0.0), reported.append)
    return reported


@pytest.fixture(autouse=True)
def _quick_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(dependency_gate, "RETRY_S", 0.001)


async def test_a_pod_waits_until_its_dependency_is_back() -> None:
    assert await reports([None, "service/db", "service/db", ""], False) == [WAITING, WAITING, ""]


@pytest.mark.parametrize(("limit", "answer"), [("SILENCE_S", None), ("ORDERED_S", "service/db")])
async def test_a_pod_starts_without_a_leader_or_its_dependency(monkeypatch, limit, answer) -> None:
    monkeypatch.setattr(dependency_gate, limit, 0.02)
    assert (await reports(["service/db", answer], False))[-2:] == [WAITING, ""]


async def test_a_new_node_and_a_restarted_agent_hold_nothing_back() -> None:
    assert await reports(["service/db"]) == []
    assert await reports(["service/db"], False, True) == []
