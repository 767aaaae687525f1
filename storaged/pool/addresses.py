"""Decides what changed addresses mean for a monitor's map and for a node's connections.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.storagepool.pools import MONITOR_PORT

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.storage_reports_pb2 import StorageAssignment

_LISTED = re.compile(rf"v2:\[?([0-9a-f:.]+)\]?:{MONITOR_PORT}/\d+\]? mon\.(\w+)")


def of_monitors(assignment: StorageAssignment) -> dict[str, str]:
    """Return the monitors' addresses by their names."""
    return {monitor.name: monitor.address for monitor in assignment.monitors}


def moves(old: Mapping[str, str], new: Mapping[str, str]) -> dict[str, str]:
    """Return the new address for each old one of a monitor that has kept its name."""
    return {old[name]: new[name] for name in old.keys() & new.keys() if old[name] != new[name]}


def has_lost_monitors(old: StorageAssignment, new: StorageAssignment) -> bool:
    """Return whether monitors have moved with their stores, which running clients cannot follow.

    That happens only while they have no quorum, and possibly to one after the other.
    """
    return bool(moves(of_monitors(old), of_monitors(new)))


def moved_map(encoded: bytes, listing: str, wanted: Mapping[str, str]) -> bytes:
    """Return a monitor map with the wanted addresses. `listing` is from `monmaptool --print`.

    The socket addresses are replaced in place, so that all monitors arrive at the same bytes.
    monmaptool would add its own time, and renumber the monitors that it removes and adds.
    """
    listed = {name: address for address, name in _LISTED.findall(listing)}
    changes = {_packed(old): _packed(new) for old, new in moves(listed, wanted).items()}
    if not changes or any(len(old) != len(new) for old, new in changes.items()):
        return encoded
    return re.sub(b"|".join(map(re.escape, changes)), lambda match: changes[match[0]], encoded)


def _packed(text: str) -> bytes:
    """Return the port, the flow label of IPv6 and the address, as in a `struct sockaddr`."""
    address = ipaddress.ip_address(text)
    return MONITOR_PORT.to_bytes(2) + bytes(4 if address.version == 6 else 0) + address.packed
