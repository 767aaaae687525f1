"""Test that LimitRange and ResourceQuota admission match Kubernetes, including the messages.

quotas.jsonl holds Kubernetes' recorded results for the generated `cases`. `RegistryLab`
(`env` below) is Holdfast's registry and store, running in the test's process.
"""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Reason
from tests.kubernetes.cases import Tree, cases
from tests.support.objects import decoded
from tests.support.registry import RegistryLab, registry_lab

ANSWERS = [
    json.loads(line) for line in (Path(__file__).parent / "quotas.jsonl").read_text().splitlines()
]
_SEPARATOR = re.compile(r", (?=minimum |maximum |\S+ max limit )")


def _words(message: str) -> list[str]:
    """Split an error message into sorted parts, because Kubernetes lists violations in any
    order.
    """
    return sorted(_SEPARATOR.split(message.replace("[", "").replace("]", "")))


async def _create(env: RegistryLab, tree: Tree) -> Any:
    kind = kinds.by_kind(tree["apiVersion"], tree["kind"])
    message = decoded(kind.message, tree)
    return (await env.create(kind.resource, message)).message


async def _admission_result(env: RegistryLab, tree: Tree) -> Tree:
    try:
        created = await _create(env, tree)
    except ApiError as error:
        if error.reason is Reason.INVALID:
            return {"invalid": True}
        assert error.reason is Reason.FORBIDDEN
        return {"refused": error.message}
    if tree["kind"] != "Pod":
        return {}
    containers = (*created.spec.containers, *created.spec.initContainers)
    return {
        "containers": {
            container.name: codec.to_json(container.resources) or {} for container in containers
        }
    }


async def _run_case(env: RegistryLab, case: Tree) -> Tree:
    for tree in (*case["ranges"], *case["quotas"]):
        await _create(env, tree)
    outcomes = [await _admission_result(env, tree) for tree in case["objects"]]
    used = []
    for quota in case["quotas"]:
        status = env.get("resourcequotas", quota["metadata"]["name"]).status
        used.append({name: value.string for name, value in status.used.items()})
    return {"objects": outcomes, "used": used}


@pytest.mark.parametrize("part", range(6))
async def test_admission_matches_kubernetes(tmp_path: Path, part: int) -> None:
    pairs = list(zip(cases(), ANSWERS, strict=True))
    for number, (case, expected) in list(enumerate(pairs))[part::6]:
        async with registry_lab(tmp_path / str(number)) as env:
            actual = await _run_case(env, case)
        for outcome in (*actual["objects"], *expected["objects"]):
            if "refused" in outcome:
                outcome["refused"] = _words(outcome["refused"])
        assert actual == expected, f"case {number}: {json.dumps(case)}"
