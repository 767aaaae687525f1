"""Test that Pod Security levels forbid the same pods as in Kubernetes, with the same messages."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.podsecurity.checks import evaluate, format_violations
from holdfast.api.podsecurity.levels import LATEST, PodSecurityLevel
from holdfast.api.podsecurity.violations import PodUnderCheck
from tests.kubernetes.securities import pod
from tests.support.objects import decoded

ANSWERS = [
    json.loads(line)
    for line in (Path(__file__).parent / "securities.jsonl").read_text().splitlines()
]
"""Kubernetes' recorded violations for the random pod of each seed, by level and version."""
VERSIONS = {"latest": LATEST, "v1.30": 30}


@pytest.mark.parametrize("part", range(4))
def test_levels_forbid_what_kubernetes_forbids(part: int) -> None:
    """The seeds are split into four parts to keep each test short."""
    for seed in range(part, len(ANSWERS), 4):
        message = decoded(core.Pod, pod(seed))
        subject = PodUnderCheck(message.metadata, message.spec)
        messages = {
            f"{level}:{version}": format_violations(violations)
            for level in ("baseline", "restricted")
            for version, minor in VERSIONS.items()
            if (violations := evaluate(PodSecurityLevel(level, minor), subject))
        }
        assert messages == ANSWERS[seed], seed
