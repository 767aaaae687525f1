"""Waiting for a file descriptor to become readable or writable, on any event loop.

Use this for descriptors that are read on demand (standard input, named pipes) instead of through a
transport that reads ahead. Each wait registers the descriptor again, so an earlier readiness event
is never reused and the following read does not block. Regular files never block, and waiting for
one raises PermissionError.
"""

from __future__ import annotations

import asyncio


async def wait_readable(*descriptors: int) -> None:
    """Wait until one of the descriptors has data or is at end of file.

    Only one task at a time may wait to read a given descriptor.
    """
    loop = asyncio.get_running_loop()
    waiting = loop.create_future()
    try:
        for descriptor in descriptors:
            loop.add_reader(descriptor, _wake, waiting)
        await waiting
    finally:
        for descriptor in descriptors:
            loop.remove_reader(descriptor)


async def wait_writable(descriptor: int) -> None:
    """Wait until the descriptor is writable or its reader has closed.

    Only one task at a time may wait to write to a given descriptor.
    """
    loop = asyncio.get_running_loop()
    waiting = loop.create_future()
    loop.add_writer(descriptor, _wake, waiting)
    try:
        await waiting
    finally:
        loop.remove_writer(descriptor)


def _wake(waiting: asyncio.Future[None]) -> None:
    if not waiting.done():
        waiting.set_result(None)
