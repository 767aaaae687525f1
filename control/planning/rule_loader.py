"""Loads the health rules at their first use, without blocking the event loop."""

from __future__ import annotations

import asyncio

from holdfast.control.planning.diagnosis.context import load_rules


async def preload_rules() -> None:
    """Import the rules in a worker thread. After the first time, this does not suspend."""
    if not load_rules.cache_info().currsize:
        await asyncio.to_thread(load_rules)
