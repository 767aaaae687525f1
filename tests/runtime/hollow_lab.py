"""The hollow runtime, prepared for the conformance suite."""

from __future__ import annotations

import random
import time

from holdfast.runtime.hollow import INSTANT, HollowMachine, consecutive_addresses
from holdfast.runtime.hollow_runtime import HollowRuntime
from tests.runtime.conformance import Lab

IMAGE = "localhost/holdfast-demo:1"


def make_runtime():
    rng = random.Random(1)
    machine = HollowMachine(
        rng, consecutive_addresses(0x0A000001), frozenset({IMAGE}), frozenset({"localhost/none:1"})
    )
    return HollowRuntime(machine, time.time, INSTANT, rng)


class HollowLab(Lab):
    """The conformance suite's helpers, adapted to the hollow runtime."""

    async def end(self, container_id, code):
        self.runtime.kill(container_id, code)
