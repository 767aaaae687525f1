"""Run a test's coroutine on an event loop of a given kind."""

from __future__ import annotations

import asyncio
from typing import Any


def run(loop: Any, coroutine: Any) -> None:
    """Run the coroutine on a new event loop. `loop` is the function that creates the loop."""
    with asyncio.Runner(loop_factory=loop) as runner:
        runner.run(coroutine)
