"""Run work on large inputs in a thread, so that it does not block the control node's event loop.

Small inputs are processed inline, because switching threads would cost more than the work.

Threads share the interpreter with the loop, and a decoded input can take fifty times its size. So
at most two run at a time: one for the largest inputs, and one for the others.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from typing import ParamSpec, TypeVar
from weakref import WeakValueDictionary

from holdfast.api.crd.kind import CustomKind
from holdfast.api.kinds import Kind
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.validation.crd.custom_resources import validate
from holdfast.system.process.concurrency import shield

LARGE_BYTES = 32 << 10
"""Smaller inputs take a few milliseconds at most. Larger ones are typically CRDs."""
HUGE_BYTES = 256 << 10
"""Larger inputs can take seconds, so smaller ones do not queue behind them."""
_LOCKS = WeakValueDictionary[tuple[asyncio.AbstractEventLoop, bool], asyncio.Lock]()

Params = ParamSpec("Params")
Result = TypeVar("Result")


async def run_offloaded(
    size: int, work: Callable[Params, Result], *args: Params.args, **options: Params.kwargs
) -> Result:
    """Call `work` and return its result, in a thread if the input's `size` in bytes is large."""
    if size <= LARGE_BYTES:
        return work(*args, **options)
    loop = asyncio.get_running_loop()
    lock = _LOCKS.setdefault((loop, size > HUGE_BYTES), asyncio.Lock())
    await lock.acquire()
    done = loop.run_in_executor(None, partial(copy_context().run, work, *args, **options))
    done.add_done_callback(lambda _: lock.release())  # A thread outlasts a cancelled caller.
    try:
        return await shield(done)
    finally:
        del done  # Otherwise an error and this frame would refer to each other.


async def preload_schema(kind: Kind) -> None:
    """Compile a custom resource's schema ahead of its first use, in a thread if it is large."""
    if isinstance(kind, CustomKind) and not kind.is_schema_cached:
        await run_offloaded(len(kind.schema_data), compile_schema, kind)


def compile_schema(kind: CustomKind) -> None:
    """Compile and cache a CRD's schema and validation rules by validating an empty object."""
    validate(kind, kind.message(), FieldErrors())
