"""Run the conformance suite on the hollow runtime, and test its simulation features.

The hollow runtime simulates containers in memory.
"""

from __future__ import annotations

import asyncio
import random

import pytest

from holdfast.runtime.hollow import (
    HollowMachine,
    HollowTimings,
    consecutive_addresses,
    image_id,
    simulated_run,
)
from holdfast.runtime.interface import (
    ContainerRuntimeError,
    RuntimeErrorCode,
    RuntimeEventKind,
    SandboxSpec,
)
from tests.runtime.conformance import Lab, RuntimeConformance
from tests.runtime.hollow_lab import IMAGE, HollowLab, make_runtime


class TestHollowRuntime(RuntimeConformance):
    @pytest.fixture
    def lab(self, tmp_path):
        return HollowLab(make_runtime(), IMAGE, tmp_path)


def test_same_seed_gives_the_same_ids():
    def ids(seed):
        machine = HollowMachine(random.Random(seed), consecutive_addresses(1))
        return [machine.add_sandbox(SandboxSpec("a", "d", str(i), 0), 1.0).id for i in range(3)]

    assert ids(5) == ids(5) != ids(6)


def test_addresses():
    generator = consecutive_addresses(0x644000FF)
    assert [next(generator), next(generator)] == ["100.64.0.255", "100.64.1.0"]


def test_durations_are_spread_around_their_mean():
    rng, timings = random.Random(1), HollowTimings(spread=0.25)
    samples = [timings.draw(1.0, rng) for _ in range(200)]
    assert 0.75 <= min(samples) < 0.8 < 1.2 < max(samples) <= 1.25
    assert timings.faster(2).sandbox_s == timings.sandbox_s / 2


async def test_an_oom_kill_emits_runtime_events(tmp_path):
    runtime = make_runtime()
    _, container_id = await Lab(runtime, IMAGE, tmp_path).running("a")
    stream = runtime.events()
    first_event = asyncio.ensure_future(anext(stream))
    await asyncio.sleep(0)
    runtime.out_of_memory(container_id)
    assert (await first_event).kind is RuntimeEventKind.OOM
    assert (await anext(stream)).kind is RuntimeEventKind.EXITED
    assert (await runtime.container_status(container_id)).reason == "OOMKilled"
    runtime.set_unavailable(True)
    with pytest.raises(ContainerRuntimeError) as excinfo:
        await anext(stream)
    assert excinfo.value.code is RuntimeErrorCode.UNAVAILABLE
    with pytest.raises(ContainerRuntimeError):
        await runtime.version()


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("true", (0.0, 0)),
        ("echo done", (0.0, 0)),
        ("false", (0.0, 1)),
        ("sleep 5", (5.0, 0)),
        ("sleep soon", None),
        ("httpd -f", None),
        ("", None),
    ],
)
def test_simulated_run_time_and_exit_code(command, expected):
    assert simulated_run(command.split()) == expected


def test_tags_of_a_long_repository_have_different_image_ids() -> None:
    repository = "registry.example.com/a-team/an-application"
    assert image_id(f"{repository}:1") != image_id(f"{repository}:2")
