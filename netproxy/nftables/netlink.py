"""Read tables, rule counts and set elements from the kernel, in this thread's network namespace.

libnftables 1.0.6 fetches every element of every set even for `list tables` or `list chain`, which
takes seconds and hundreds of megabytes with many Services. These functions ask the kernel only for
what they return. They block, and raise FilterError. A table is named "FAMILY NAME", as in nft's
commands. The constants are those of linux/netfilter/nf_tables.h.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Generator, Iterable
from contextlib import closing
from typing import NamedTuple

from holdfast.netproxy.filters import FilterError
from holdfast.system.netlink.messages import (
    NETLINK_NETFILTER,
    NLM_F_DUMP,
    NLM_F_DUMP_INTR,
    connect,
    decode_string,
    encode_attribute,
    parse_attributes,
    request,
)

ATTEMPTS_MAX = 5
"""The most attempts at a dump that other transactions interrupt. The last result is then used."""

_FAMILIES = {"ip": 2, "ip6": 10, "inet": 1, "bridge": 7}
_GETTABLE, _GETRULE, _GETSETELEM = 0xA01, 0xA07, 0xA0D
_TABLE_NAME = _DATA_VALUE = _ELEMENT_KEY = 1
_RULE_CHAIN = _ELEMENT_DATA = 2
_LIST_ELEMENTS = 3
_ELEMENT_EXPIRATION = 5
_FAMILY_HEADER_BYTES = 4


class MapElement(NamedTuple):
    """An element of a map with timeouts. Each part of a concatenation is padded to four bytes."""

    key: bytes
    value: bytes
    expires_ms: int
    """The time that remains until the element expires."""


def list_tables(family: str) -> list[str]:
    """Return the tables of a family, which is "ip" or "ip6"."""
    return [f"{family} {decode_string(reply[_TABLE_NAME])}" for reply in _dump(_GETTABLE, family)]


def rule_counts(table: str) -> Counter[str]:
    """Return the number of rules in each chain of a table."""
    return Counter(decode_string(reply[_RULE_CHAIN]) for reply in _dump(_GETRULE, *table.split()))


def map_elements(table: str, name: str) -> list[MapElement]:
    """Return the elements of a map whose values are data, not verdicts."""
    elements = []
    for reply in _dump(_GETSETELEM, *table.split(), name):
        for _, content in parse_attributes(reply.get(_LIST_ELEMENTS, b"")):
            fields = dict(parse_attributes(content))
            key, value = (
                dict(parse_attributes(fields[part]))[_DATA_VALUE]
                for part in (_ELEMENT_KEY, _ELEMENT_DATA)
            )
            expires_ms = int.from_bytes(fields.get(_ELEMENT_EXPIRATION, b""))
            elements.append(MapElement(key, value, expires_ms))
    return elements


def is_empty(table: str, name: str) -> bool:
    """Return whether a set or map has no elements, reading only the start of a large one."""
    with closing(_replies(_GETSETELEM, *table.split(), name)) as replies:
        return not any(reply.get(_LIST_ELEMENTS) for _, reply in replies)


def is_any_empty(sets: Iterable[tuple[str, str]]) -> bool:
    """Return whether any of some sets, given by table and name, is empty or cannot be read."""
    try:
        return any(is_empty(table, name) for table, name in sets)
    except FilterError:
        return True


def _dump(request_type: int, family: str, *names: str) -> list[dict[int, bytes]]:
    """Return the attributes of each object in a dump."""
    for _ in range(ATTEMPTS_MAX):
        replies = list(_replies(request_type, family, *names))
        if not any(flags & NLM_F_DUMP_INTR for flags, _ in replies):
            break
    return [reply for _, reply in replies]


def _replies(
    request_type: int, family: str, *names: str
) -> Generator[tuple[int, dict[int, bytes]], None, None]:
    """Request a dump, and yield each reply's flags and attributes.

    `names` select the table and the set, which are the attributes 1 and 2 of the request.
    """
    body = bytes([_FAMILIES[family], 0, 0, 0])
    for number, name in enumerate(names, 1):
        body += encode_attribute(number, name.encode() + b"\0")
    try:
        with connect(NETLINK_NETFILTER) as connection:
            for _, flags, payload in request(connection, request_type, NLM_F_DUMP, body):
                yield flags, dict(parse_attributes(payload, _FAMILY_HEADER_BYTES))
    except OSError as error:
        raise FilterError(f"nftables cannot be read: {error}") from None
