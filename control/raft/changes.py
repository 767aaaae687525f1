"""Raft configuration changes, as they are proposed and stored in the log.

`ConfChange` (v1) is a single change. `ConfChangeV2` holds any number of changes, and goes through a
joint configuration if there are several or if the proposer asks for one (Raft dissertation
4.1-4.3). This module only describes and encodes changes; `core.membership` applies them.

A change may carry a `context`: opaque bytes that Raft passes on to the application.

The encoding is a version byte, then unsigned LEB128 numbers, then the context. A change that leaves
a joint configuration and has no context encodes to zero bytes, so it does not count against the
limit on uncommitted data and can always be proposed.

Pure module: no I/O, clock or randomness.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple, Self

_VERSION: Final = 1
_ID_BITS_MAX: Final = 64


class ConfChangeType(IntEnum):
    """The kind of change to one node. The numeric values are stored in the log."""

    ADD_NODE = 0
    REMOVE_NODE = 1
    UPDATE_NODE = 2  # leaves the configuration unchanged; the application interprets the context
    ADD_LEARNER_NODE = 3


class ConfChangeTransition(IntEnum):
    """Whether a change uses a joint configuration, and how it is left. The values are stored."""

    AUTO = 0  # the simple protocol for a single change, otherwise like JOINT_IMPLICIT
    JOINT_IMPLICIT = 1  # joint; the leader leaves it automatically once it is applied
    JOINT_EXPLICIT = 2  # joint; the application leaves it by proposing an empty change


class ConfChangeSingle(NamedTuple):
    """A change to a single node."""

    type: ConfChangeType
    node: int


class ConfChange(NamedTuple):
    """A v1 configuration change: exactly one change, never joint."""

    type: ConfChangeType
    node: int
    context: bytes = b""

    def as_v2(self) -> "ConfChangeV2":
        """Return the equivalent `ConfChangeV2`."""
        return ConfChangeV2(changes=(ConfChangeSingle(self.type, self.node),), context=self.context)

    def encode(self) -> bytes:
        """Return the data of a CONF_CHANGE entry."""
        return _encode((self.type, self.node)) + self.context

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode the output of `encode`. Raise ValueError if `data` is malformed."""
        position = _check_version(data)
        kind, position = _decode_number(data, position)
        node, position = _decode_number(data, position)
        return cls(ConfChangeType(kind), node, data[position:])


class ConfChangeV2(NamedTuple):
    """A set of changes that apply atomically. An empty set ends a joint configuration."""

    transition: ConfChangeTransition = ConfChangeTransition.AUTO
    changes: tuple[ConfChangeSingle, ...] = ()
    context: bytes = b""

    def as_v2(self) -> "ConfChangeV2":
        """Return this change, which is already in the v2 form."""
        return self

    @property
    def leaves_joint(self) -> bool:
        """Whether this leaves a joint configuration; the context does not matter."""
        return not self.changes and self.transition == ConfChangeTransition.AUTO

    @property
    def enters_joint(self) -> bool:
        """Whether this goes through a joint configuration."""
        return self.transition != ConfChangeTransition.AUTO or len(self.changes) > 1

    @property
    def auto_leave(self) -> bool:
        """Whether the joint configuration, if entered, is left without a further proposal."""
        return self.transition != ConfChangeTransition.JOINT_EXPLICIT

    def encode(self) -> bytes:
        """Return the data of a CONF_CHANGE_V2 entry, which is empty for an empty change."""
        if self == ConfChangeV2():
            return b""
        numbers = [int(self.transition), len(self.changes)]
        for change in self.changes:
            numbers += (change.type, change.node)
        return _encode(numbers) + self.context

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode the output of `encode`. Raise ValueError if `data` is malformed."""
        if not data:
            return cls()
        transition, position = _decode_number(data, _check_version(data))
        count, position = _decode_number(data, position)
        if count > len(data):
            raise ValueError(f"a configuration change of {len(data)} bytes claims {count} changes")
        changes = []
        for _ in range(count):
            kind, position = _decode_number(data, position)
            node, position = _decode_number(data, position)
            changes.append(ConfChangeSingle(ConfChangeType(kind), node))
        return cls(ConfChangeTransition(transition), tuple(changes), data[position:])


def _encode(numbers: Iterable[int]) -> bytes:
    out = bytearray((_VERSION,))
    for number in numbers:
        if number < 0 or number.bit_length() > _ID_BITS_MAX:
            raise ValueError(f"{number} is not an unsigned {_ID_BITS_MAX}-bit number")
        rest = int(number)
        while rest > 0x7F:
            out.append(rest & 0x7F | 0x80)
            rest >>= 7
        out.append(rest)
    return bytes(out)


def _check_version(data: bytes) -> int:
    """Check the version byte, and return the offset of the first number."""
    if not data or data[0] != _VERSION:
        raise ValueError(f"a configuration change of an unknown version: {data[:1].hex() or '-'}")
    return 1


def _decode_number(data: bytes, position: int) -> tuple[int, int]:
    """Decode the LEB128 number at `position`, and return it with the offset after it."""
    number = shift = 0
    while position < len(data) and shift < _ID_BITS_MAX:
        byte = data[position]
        position += 1
        number |= (byte & 0x7F) << shift
        if byte < 0x80 and number.bit_length() <= _ID_BITS_MAX:
            return number, position
        shift += 7
    raise ValueError("a configuration change is truncated or malformed")
