"""Run the collectors of `holdfast check` concurrently, each for at most LIMIT_S.

A collector reads one fact, such as the free memory, from the machine or the cluster. One that fails
yields a placeholder with the reason, and does not affect the others.
"""

from __future__ import annotations

import asyncio
import subprocess
import threading
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeVar

from holdfast.api.errors import ApiError
from holdfast.cli.checks.collectors.scope import CheckScope
from holdfast.cli.checks.results import FactKey, UnknownFact
from holdfast.system.process import concurrency, subprocesses

LIMIT_S = 20.0
"""The time limit of a collector. A busy machine can take seconds to start a Holdfast program."""
Collector = Callable[[CheckScope], Awaitable[Any]]
_Result = TypeVar("_Result")


COMMAND_S = LIMIT_S * 0.8
"""The time after which a command is killed. It is shorter than the collector's own limit."""


async def run_collectors(
    collectors: Mapping[FactKey, Collector], scope: CheckScope
) -> dict[FactKey, Any]:
    """Run the collectors and return their facts by key."""
    values = await asyncio.gather(
        *(_run_collector(collector, scope) for collector in collectors.values())
    )
    return {key: value for key, value in zip(collectors, values, strict=True) if value is not None}


async def _run_collector(collector: Collector, scope: CheckScope) -> Any:
    try:
        async with concurrency.timeout(LIMIT_S):
            return await collector(scope)
    except TimeoutError:
        return UnknownFact(f"no answer within {LIMIT_S:.0f} s")
    except PermissionError as error:
        return UnknownFact(f"only root may use {error.filename or 'it'}: try with sudo")
    except OSError as error:
        prefix = f"{error.filename}: " if error.filename else ""
        return UnknownFact(f"{prefix}{error.strerror or error}")
    except ApiError as error:
        return UnknownFact(error.message)
    except Exception as error:  # External data may have an unexpected format.
        return UnknownFact(f"it cannot be read: {type(error).__name__} {error}")


async def in_daemon_thread(work: Callable[[], _Result]) -> _Result:
    """Run blocking work on a daemon thread, so that a hang on a dead disk cannot block exit."""
    loop = asyncio.get_running_loop()
    future: asyncio.Future[_Result] = loop.create_future()

    def deliver(result: _Result | None, error: Exception | None) -> None:
        if future.done():  # The caller has stopped waiting.
            return
        if error is not None:
            future.set_exception(error)
        else:
            future.set_result(result)  # type: ignore[arg-type]  # Without an error, `result` is set.

    def run() -> None:
        result, error = None, None
        try:
            result = work()
        except Exception as raised:
            error = raised
        if not loop.is_closed():
            loop.call_soon_threadsafe(deliver, result, error)

    threading.Thread(target=run, daemon=True).start()
    return await future


async def run_command(argv: list[str]) -> tuple[int, str]:
    """Run a command and return its exit code and combined output.

    Raises OSError if the command does not exist, and TimeoutError if it does not finish.
    """
    # Use a thread: asyncio waits forever for a subprocess that is cancelled while it starts.
    return await in_daemon_thread(lambda: _run_blocking(argv))


def _run_blocking(argv: list[str]) -> tuple[int, str]:
    try:
        result = subprocesses.run(argv, timeout_s=COMMAND_S, merge_stderr=True)
    except subprocess.TimeoutExpired:
        raise TimeoutError from None
    return result.returncode, result.stdout.strip()
