"""The addresses in a Node's status, as its agent wrote them. They are not validated.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


def of_type(node: core.Node, address_type: str) -> list[str]:
    """Return the addresses of a type such as "ExternalIP", in their order."""
    return [item.address for item in node.status.addresses if item.type == address_type]


def internal_ips(node: core.Node) -> list[str]:
    """Return the InternalIPs, of which a dual-stack node has two."""
    return of_type(node, "InternalIP")


def internal_ip(node: core.Node) -> str:
    """Return the first InternalIP, or ""."""
    return next(iter(internal_ips(node)), "")
