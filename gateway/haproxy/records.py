"""Encodes the routing table's items for the Lua router.

A record is a sequence of tokens that each end in ",", followed by "!". The token "{" opens a table
and "}" closes it, "kNAME" names the next value, "nNUMBER" is a number and "sTEXT" is a
percent-encoded string. No character of a record means anything to HAProxy's command line, and the
router never evaluates it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import math
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from google.protobuf.message import Message

from holdfast.api.features.gateway.routing.keys import backend_key, validation_id
from holdfast.api.rpc.v1.gateways_pb2 import BackendReference, ClientValidation, RouteOwner
from holdfast.gateway.haproxy.targets import target_token

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
    from holdfast.gateway.haproxy.pool import PoolServer, ServerGroup


def item_record(item: RoutingItem) -> str:
    """Return the record of any item except a backend. Raises ValueError if the item is invalid."""
    kind = item.WhichOneof("value")
    if kind is None:
        return removal_record(item.key)
    owner = item.tls_host.owner if kind == "tls_host" else item.route.owner
    value = _fields(getattr(item, kind), owner)
    if kind == "route":
        value.update(target=target_token(owner, None), namespace=owner.namespace)
    return _encode({"key": item.key, "kind": kind, "value": value}) + "!"


def backend_record(
    key: str,
    groups: Sequence[ServerGroup],
    servers: Collection[PoolServer],
    *,
    holds_requests: bool,
) -> str:
    """Return the record of a backend. It has one group, unless its requests are split."""
    value: dict[str, Any] = {
        "slot": groups[0].slot,
        "servers": {server.name: server.address for server in servers} or None,
        "holds_requests": holds_requests or None,
    }
    if len(groups) > 1:
        split = []
        for group in groups:
            names = {server.name: 1 for server in servers if server.slot == group.slot}
            weight = group.weight if names and group.weight > 0 else None
            split.append({"key": group.key, "slot": group.slot, "weight": weight, "servers": names})
        value["split"] = {"backends": split}
    return _encode({"key": key, "kind": "backend", "value": value}) + "!"


def removal_record(key: str) -> str:
    """Return the record that removes an item."""
    return _encode({"key": key}) + "!"


def _fields(message: Message, owner: RouteOwner) -> dict[str, Any]:
    """Return the fields that are set, in the form that the router uses."""
    fields: dict[str, Any] = {}
    for field, value in message.ListFields():
        if isinstance(value, BackendReference):
            fields.update(key=backend_key(value), target=target_token(owner, value))
        elif isinstance(value, ClientValidation):
            fields["validation_id"] = validation_id(value)
        elif isinstance(value, RouteOwner):
            continue
        elif isinstance(value, Message):
            fields[field.name] = _fields(value, owner)
        elif field.name == "certificates":
            fields["terminates"] = True
        elif field.name == "users":
            fields["users"] = sorted(value.items())
        elif field.name.endswith("_sources"):
            fields[field.name] = _address_ranges(value)
        elif field.message_type is not None:
            fields[field.name] = [_fields(element, owner) for element in value]
        else:
            fields[field.name] = value
    return fields


def _address_ranges(ranges: Iterable[str]) -> list[tuple[bytes, bytes]]:
    """Return the first and last addresses of sorted, disjoint ranges, with IPv4 first."""
    networks = [ipaddress.ip_network(text, strict=False) for text in ranges]
    bounds: list[tuple[bytes, bytes]] = []
    for network in sorted(networks, key=lambda item: (item.version, int(item[0]), item.prefixlen)):
        first, last = network[0].packed, network[-1].packed
        if not bounds or len(first) != len(bounds[-1][1]) or first > bounds[-1][1]:
            bounds.append((first, last))
    return bounds


def _encode(value: Any) -> str:
    if isinstance(value, str | bytes):
        return f"s{quote(value, safe='/:')},"
    if isinstance(value, int):
        return f"n{value:d},"
    if isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"{value} is not a finite number")
        return f"n{value!r},"
    if isinstance(value, dict):
        tokens = [f"k{name},{_encode(field)}" for name, field in value.items() if field is not None]
    else:
        tokens = [_encode(element) for element in value]
    return "{," + "".join(tokens) + "},"
