"""Keeps a clone of a node's machine from taking its session, and lists the clones that exist.

Most clones recognize themselves (`api.local.machine_identity`), and only report. The leader calls
any other machine a clone only on proof: the node's open session answers a request that was sent
after the newcomer's Hello arrived. A heartbeat would prove nothing, because it may predate a
reboot.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING

from holdfast.api.objects.node_network import CLONES
from holdfast.control.sessions.liveness import NodeLiveness
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.rpc.v1.sessions_pb2 import Hello
    from holdfast.control.sessions.session import NodeSession

ANSWER_S = 2.0
"""How long a newcomer waits for the open session to answer."""
EXPIRY_S = 20.0
"""How long a clone stays listed after it was last heard of."""
CLONES_MAX = 8
"""The most clones that are listed for one node."""


def is_from_elsewhere(hello: Hello, earlier: Hello) -> bool:
    """Return whether a Hello comes from another boot or address than an earlier one."""
    addresses = {hello.local_address, earlier.local_address} - {""}
    return hello.boot_id != earlier.boot_id or len(addresses) > 1


def must_wait(hello: Hello, node: core.Node, state: NodeLiveness) -> bool:
    """Return whether an unknown machine must leave the node's own some time to reconnect."""
    return not (
        hello.is_same_machine
        or node.status.nodeInfo.bootID in ("", hello.boot_id)
        or hello.local_address in ("", *(item.address for item in node.status.addresses))
        or state in (NodeLiveness.SUSPECTED, NodeLiveness.EXPIRED)
    )


async def answers(session: NodeSession) -> bool:
    """Return whether an agent still reads a session. An agent has only one at a time."""
    if session.greeting.probes_peers:
        with contextlib.suppress(TimeoutError):
            async with concurrency.timeout(ANSWER_S):
                await session.probe((), ANSWER_S)
                return True
    return False


class CloneTracker:
    """The clones of one term. `on_change` gets the name of a node whose list has changed."""

    def __init__(self, on_change: Callable[[str], None]) -> None:
        self._on_change = on_change
        # By node and address: when a clone was last heard of, and whether it is listed.
        self._seen: dict[str, dict[str, tuple[float, bool]]] = {}

    def resume(self, node: core.Node, now: float) -> None:
        """Give the clones that an earlier leader has listed time to find this one."""
        if text := node.metadata.annotations.get(CLONES):
            addresses = text.split(",")[:CLONES_MAX]
            self._seen[node.metadata.name] = dict.fromkeys(addresses, (now, True))

    def record(self, node: str, address: str, now: float) -> None:
        """Note a clone. It is listed from the second time, because one Hello may only be late."""
        seen = self._seen.setdefault(node, {})
        if address in seen or len(seen) < CLONES_MAX:
            seen[address] = now, address in seen
            self._on_change(node)

    def expire(self, now: float) -> None:
        """Drop the clones that were turned off or have become nodes of their own."""
        for node, seen in list(self._seen.items()):
            for address in [key for key, (at, _) in seen.items() if now >= at + EXPIRY_S]:
                del seen[address]
                self._on_change(node)
            if not seen:
                del self._seen[node]

    def annotation(self, node: str) -> str:
        """Return the value of a Node's annotation `CLONES`, or "" if it should have none."""
        seen = self._seen.get(node, {})
        return ",".join(sorted(address for address, (_, is_listed) in seen.items() if is_listed))
