"""The constructors, members and functions that `holdfast.control` had in release 0.2.0.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`. The parameters
keep their released names. A property or function that is listed under [members] becomes a class
member.
"""

from __future__ import annotations

import asyncio
import secrets
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from holdfast._compat.removed import with_released_constructor
from holdfast.control.access.attributes import AccessAttributes
from holdfast.control.cache import Cache
from holdfast.control.controllers.endpointslice.members import ServiceMember
from holdfast.control.controllers.hpa.metrics import HpaContext
from holdfast.control.informer import Informer, UpdateHandler
from holdfast.control.raft.shell.reads import ReadIndexBatcher
from holdfast.control.registry.addresses import cidrs, ranges
from holdfast.control.rest.nonresource import issuer
from holdfast.control.sessions.streams import DialBackStream
from holdfast.control.validation.crd.cel_rules.compiler import RuleNode
from holdfast.control.webhooks.connections import BackendConnection

Request = with_released_constructor(
    AccessAttributes,
    "verb resource",
    "namespace name subresource fields_required old new view path group",
)
Look = with_released_constructor(
    HpaContext,
    "view namespace target pods exposing figures now",
    convert=lambda **given: dict(given, requests=None, is_awaited=False, exposed_rates=set()),
)
Member = with_released_constructor(
    ServiceMember,
    "name uid address node serving terminating hostname subdomain ports",
    convert=lambda address, **given: dict(given, addresses=(address,)),
)
Place = with_released_constructor(
    RuleNode,
    "schema whole rules convert fields others items",
    convert=lambda **given: dict(given, has_transitions=True, identity=object()),
)
Reads = with_released_constructor(
    ReadIndexBatcher,
    "member ask",
    convert=lambda **given: dict(given, randomness=secrets.randbelow),
)

member_address = property(lambda member: member.addresses[0])
static_addresses = property(lambda self: ranges.static_addresses(self.services))


def holds_service(self: ranges.AddressRanges, text: str) -> bool:
    """Return whether a Service may have this address."""
    return ranges.is_host_address(self.services, text)


def offered(situation: Any) -> list[ranges.AddressRanges]:
    """Return the cluster's ranges once for each source of Service addresses, in order."""
    networks = cidrs.allocatable_ranges(situation, situation.ranges.families[0])
    return [replace(situation.ranges, services=network) for network in networks]


def issuer_answer(path: str, keys: Sequence[Mapping[str, str]]) -> object:
    """Return the OpenID document at a path, or None if there is none."""
    path = path.removesuffix("/")
    if path == issuer.KEYS:
        return issuer.key_set(keys)
    return issuer.openid_configuration() if path == issuer.CONFIGURATION else None


def _callback(register: Callable[[Any, Callable[[], None]], None]) -> property:
    """Return an attribute that holds a callback. `register` has an object call it."""

    def read(self: object) -> Any:
        return vars(self).get("_callback", lambda: None)

    def write(self: object, callback: Callable[[], None]) -> None:
        if "_callback" not in vars(self):
            register(self, lambda: read(self)())
        vars(self)["_callback"] = callback

    return property(read, write)


def _before_close(connection: BackendConnection, callback: Callable[[], None]) -> None:
    def close() -> None:
        callback()
        type(connection).close(connection)

    vars(connection)["close"] = close


stream_finished = _callback(DialBackStream.on_finish)
connection_gone = _callback(_before_close)


class Hearing(Informer):
    """An informer whose consumer runs its own loop, and waits for the event `wake`."""

    wake: Any = None

    def __init__(self, cache: Cache, resources: Iterable[str], tell: UpdateHandler) -> None:
        super().__init__(cache, resources, tell)
        self.wake = self._wake

    def begun(self, tasks: dict[asyncio.Task[None], None], task: asyncio.Task[None]) -> None:
        """Keep a task in `tasks` until it ends, and then wake the consumer."""
        tasks[task] = None
        task.add_done_callback(lambda _: tasks.pop(task, None))
        task.add_done_callback(lambda _: self._wake.set())

    def begin(self) -> None:
        """Queue the existing objects, and subscribe to changes."""
        self._subscribe()
        self._wake.set()

    def end(self) -> None:
        """Unsubscribe, and drop the queue."""
        self._unsubscribe()

    async def hear(self) -> None:
        """Deliver all queued updates."""
        await self._drain()
