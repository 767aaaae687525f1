"""What one gateway has yet to receive from the routing table, and how much it has applied.

Changes are coalesced by key while the previous update is being written, so a slow gateway gets
fewer and larger updates, and costs memory in proportion to the table at most.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import network_policy
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem, RoutingUpdate

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from holdfast.control.cache import CacheEntry

MESSAGE_BYTES = 256 << 10
MESSAGE_CHANGES = 500
"""A message ends once it has reached either size, so that building it fits into a time slice."""
EXTRA_PENDING_MAX = 1000
"""If the changed keys outnumber the table's by more than this, a complete update replaces them."""
UNACKNOWLEDGED_MAX = 1024
"""How many updates are remembered until they are applied. An ack of an older one is ignored."""


class TablePosition(NamedTuple):
    """A moment in the history of one term's routing table."""

    version: int
    """Increases with each change of the table."""
    revision: int
    """The store revision up to which the backends reflect the EndpointSlices."""


class RoutingFeed:
    """The state of one gateway's stream. Its first update is complete."""

    def __init__(self, items: Mapping[str, RoutingItem]) -> None:
        """`items` is the live content of the table."""
        self.applied: TablePosition | None = None
        """What the gateway serves, or None until it has applied its first update."""
        self._items = items
        self._pending: set[str] | None = None  # None if the next update must be complete
        self._sequence = 0
        self._unacknowledged: deque[tuple[int, TablePosition]] = deque(maxlen=UNACKNOWLEDGED_MAX)

    @property
    def has_update(self) -> bool:
        """Whether there is anything to send."""
        return self._pending is None or bool(self._pending)

    def advance(self, position: TablePosition, changed: Iterable[str]) -> None:
        """Record that the table has reached a position, by changing these keys or none."""
        if self._pending is None:
            return
        self._pending.update(changed)
        if len(self._pending) > len(self._items) + EXTRA_PENDING_MAX:
            self._pending = None
        elif self._pending:
            return
        elif self._unacknowledged:
            self._unacknowledged[-1] = self._sequence, position
        else:
            self.applied = position

    def take_update(self, position: TablePosition) -> Iterator[RoutingUpdate]:
        """Return the messages of the next update. Later changes of the table do not affect them."""
        pending, self._pending = self._pending, set()
        self._sequence += 1
        self._unacknowledged.append((self._sequence, position))
        if pending is None:
            return _messages(self._sequence, list(self._items.values()), complete=True)
        changes = [self._items.get(key, key) for key in pending]
        return _messages(self._sequence, changes, complete=False)

    def acknowledge(self, sequence: int) -> None:
        """Record that the gateway serves an update. A number that was never sent is ignored."""
        while self._unacknowledged and self._unacknowledged[0][0] <= sequence <= self._sequence:
            self.applied = self._unacknowledged.popleft()[1]


def _messages(
    sequence: int, changes: Iterable[RoutingItem | str], *, complete: bool
) -> Iterator[RoutingUpdate]:
    """Yield the parts of one update. A change is an item, or the key of a removed one."""
    message, size_bytes, count = RoutingUpdate(sequence=sequence, complete=complete), 0, 0
    for change in changes:
        if size_bytes >= MESSAGE_BYTES or count >= MESSAGE_CHANGES:
            message.continued = True
            yield message
            message, size_bytes, count = RoutingUpdate(sequence=sequence, complete=complete), 0, 0
        count += 1
        if isinstance(change, str):
            message.removed.append(change)
            size_bytes += len(change)
        else:
            message.items.append(change)
            size_bytes += change.ByteSize()
    yield message


def add_bridge_addresses(update: RoutingUpdate, node: CacheEntry | None) -> None:
    """Fill in the addresses of the bridge on the gateway's node."""
    bridges = [item.backend.bridge for item in update.items if item.backend.HasField("bridge")]
    if bridges and node is not None:
        addresses = network_policy.gateway_bridge_addresses(node.message)
        for bridge in bridges:
            bridge.addresses.extend(addresses)
