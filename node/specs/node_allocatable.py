"""Compute Node Allocatable: the node's capacity minus its reservations.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping

from holdfast.api.objects import requests
from holdfast.api.values import quantity

HUGE_PAGES = "hugepages-"


def allocatable(capacity: Mapping[str, str], reserved: Mapping[str, str]) -> dict[str, str]:
    """Return the allocatable quantities by resource. Huge pages are subtracted from memory.

    Raises quantity.QuantityError.
    """
    reservations = {name: requests.amount(name, text) for name, text in reserved.items()}
    for name, text in capacity.items():
        if name.startswith(HUGE_PAGES):
            reservations[requests.MEMORY] = reservations.get(requests.MEMORY, 0) + quantity.to_int(
                text
            )
    remaining = dict(capacity)
    for name in reservations:
        if name in capacity and reservations[name]:
            total = requests.amount(name, capacity[name])
            remaining[name] = requests.format_amount(name, max(0, total - reservations[name]))
    return remaining


def page_name(size_bytes: int) -> str:
    """Return the resource name for a huge page size, such as "hugepages-2Mi"."""
    return HUGE_PAGES + requests.format_amount(requests.MEMORY, size_bytes)
