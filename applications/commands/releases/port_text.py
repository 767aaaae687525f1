"""The words in which commands show the published ports of a report."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from holdfast.applications.model.port_addresses import describe_row
from holdfast.system.structures import multimaps
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.applications_pb2 import ReportedAddress

PORTS_MAX = 10
"""The most ports of one service that get a line."""


def lines(ports: Sequence[ReportedAddress], flags: str) -> Iterator[str]:
    """Yield a line for each port, and what is wrong. `flags` select the application."""
    for service, own in multimaps.grouped(ports, lambda port: port.service).items():
        texts = [
            f"{port.published}/{port.protocol} is published {describe_row(port)}" for port in own
        ]
        yield from (f"{service}: {text}" for text in phrases.list_first(texts, PORTS_MAX))
        yield from dict.fromkeys(f"  But {port.problem}" for port in own if port.problem)
        if any(port.needs_move for port in own):
            yield f"  To give it another address: holdfast app move-ports {service} {flags}"


def to_json(port: ReportedAddress) -> dict[str, object]:
    """Return a port for `-o json`."""
    return {
        "service": port.service,
        "published": port.published,
        "target": port.target,
        "protocol": port.protocol,
        "reach": port.reach,
        "machines": [{"name": each.node, "address": each.ip or None} for each in port.machines],
        "problem": port.problem or None,
    }
