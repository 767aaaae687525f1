"""Checks that repeating one intent gives the same pods as preparing each of them separately."""

from __future__ import annotations

from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.control.registry import Intent, IntentVerb
from tests.support.registry import pod, registry_lab

REPLICAS = 4


def replica(generate: str = "web-", name: str = "", **annotations: str) -> core.Pod:
    message = pod(name, generate=generate)
    message.metadata.labels["app"] = "web"
    message.metadata.annotations.update(annotations)
    message.metadata.ownerReferences.add(
        apiVersion="apps/v1", kind="ReplicaSet", name="web", uid="uid", controller=True
    )
    return message


CASES = {
    "plain": replica(),
    "annotated": replica(note="text"),
    "long prefix": replica("x" * 70),
    "invalid prefix": replica("Web_"),
    "named": replica("", "web"),
    "no owner": pod(generate="web-"),
}


@pytest.mark.parametrize("request_id", [b"", b"0123456789abcdef"])
@pytest.mark.parametrize("case", CASES)
async def test_repeated_and_separate_intents_agree(
    tmp_path: Path, case: str, request_id: bytes
) -> None:
    def intent() -> Intent:
        return Intent(IntentVerb.CREATE, "pods", "default", "", CASES[case])

    async def results(directory: str, intents: list[Intent]) -> list[object]:
        async with registry_lab(tmp_path / directory) as env:
            return [
                result.message
                if isinstance(result, ApiError)
                else (result.entry and (result.entry.key, result.entry.data), result.warnings)
                for result in await env.commit(*intents, request_id=request_id)
            ]

    repeated = await results("repeated", [intent()] * REPLICAS)
    assert repeated == await results("separate", [intent() for _ in range(REPLICAS)])
