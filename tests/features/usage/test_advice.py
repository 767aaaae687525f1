"""Test the suggestions for resource requests."""

from __future__ import annotations

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.features.usage.rings import DAY_S, cpu_level
from holdfast.api.rpc.v1.usage_history_pb2 import ContainerObservation, WorkloadAdvice
from holdfast.control.features.usage.advice import ObservedUsage, advise

MIB = 1 << 20
STEADY = {
    "seconds_by_cpu_level": {cpu_level(0.1): 950, cpu_level(2): 50},
    "memory_peak_bytes": 100 * MIB,
    "first_age_s": DAY_S,
}
KILLED = {"oom_kills": 2, "oom_limit_bytes": 128 * MIB}


@pytest.mark.parametrize(
    ("requests", "limits", "observation", "flags", "note"),
    [
        ({}, {}, STEADY, "--requests=cpu=120m,memory=115Mi", ""),
        ({"cpu": "125m", "memory": "120Mi"}, {}, STEADY, "", ""),
        ({}, {}, STEADY | {"first_age_s": 60}, "", "5 minutes"),
        ({}, {}, STEADY | {"first_age_s": 600}, "--requests=cpu=120m,memory=115Mi", "only 10m"),
        (
            {},
            {"memory": "128Mi"},
            KILLED,
            "--requests=memory=228Mi --limits=memory=228Mi",
            "2 times",
        ),
        (
            {},
            {"cpu": "100m"},
            STEADY | {"throttled_s": 500},
            "--requests=cpu=120m,memory=115Mi --limits=cpu=240m",
            "50% of the time",
        ),
    ],
)
def test_advice(requests, limits, observation, flags, note):
    container = core.Container(name="main")
    for amounts, values in (
        (container.resources.requests, requests),
        (container.resources.limits, limits),
    ):
        for resource, text in values.items():
            amounts[resource].string = text
    observed = ObservedUsage()
    observed.add(ContainerObservation(**observation))
    advice = advise(
        WorkloadAdvice(namespace="a", kind="Deployment", name="web"), container, observed
    )
    assert advice.command == (
        flags and f"holdfast set resources deployment/web -n a -c main {flags}"
    )
    assert note in " ".join(advice.notes)
    assert bool(note) == bool(advice.notes)
