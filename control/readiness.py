"""Hold back gRPC and REST requests until a starting control node has caught up.

The state on its disk may be old or empty: a revoked certificate would be accepted, and a list would
miss objects. Requests therefore wait until the node has applied everything that the cluster had
committed at some moment after the node started. A node that was removed from the cluster receives
no more updates and rejects all requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import structlog

from holdfast.api.advice.member_rules import REMOVED
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import Identity
from holdfast.control.access import RequestCredentials
from holdfast.control.store.engine import Engine, StoreError
from holdfast.system.process import concurrency

WAIT_S = 1.0
"""How long a request waits for this control node to catch up before it is rejected."""
RETRY_S = 0.1
BEHIND = (
    "this control node has not caught up with the others yet (is a majority of them running?): "
    "try again, or use another one"
)

log = structlog.get_logger()


class ReadinessGate:
    """Authenticates requests once `run` has found that this control node has caught up."""

    def __init__(
        self, engine: Engine, authenticate: Callable[[RequestCredentials], Awaitable[Identity]]
    ) -> None:
        self._engine = engine
        self._authenticate = authenticate
        self._caught_up = asyncio.Event()  # set once, by `run`
        self._removed = False
        self.listeners: list[Callable[[], None]] = []
        """Called when `is_ready` has changed."""
        if engine.status().leader:
            self._caught_up.set()

    @property
    def is_ready(self) -> bool:
        """Whether this control node should receive requests."""
        return self._caught_up.is_set() and not self._removed

    def remove(self) -> None:
        """Mark this control node as removed from the cluster, and reject all further requests."""
        self._removed = True
        self._notify()

    async def run(self) -> None:
        """Wait until this control node has caught up, then idle until cancelled."""
        while not self._caught_up.is_set():
            try:
                await self._engine.barrier()
            except StoreError as error:
                log.info("not caught up yet", why=str(error))
                await asyncio.sleep(RETRY_S)
            else:
                self._caught_up.set()
                self._notify()
        await asyncio.get_running_loop().create_future()

    def check(self) -> None:
        """Raise ApiError Unavailable if this control node should not receive requests."""
        if self._removed:
            raise ApiError(Reason.UNAVAILABLE, REMOVED)
        if not self._caught_up.is_set():
            raise ApiError(Reason.UNAVAILABLE, BEHIND)

    async def authenticate(self, credentials: RequestCredentials) -> Identity:
        """Return the caller's identity.

        Raises ApiError if authentication fails, with the reason Unavailable if this control node
        was removed or is still catching up.
        """
        if self._removed:
            raise ApiError(Reason.UNAVAILABLE, REMOVED)
        if not self._caught_up.is_set():
            await self._wait()
        return await self._authenticate(credentials)

    def _notify(self) -> None:
        for listener in self.listeners:
            listener()

    async def _wait(self) -> None:
        try:
            async with concurrency.timeout(WAIT_S):
                await self._caught_up.wait()
        except TimeoutError:
            raise ApiError(Reason.UNAVAILABLE, BEHIND) from None
