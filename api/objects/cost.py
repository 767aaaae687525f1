"""The prices of nodes, and what a pod costs.

A pod costs its dominant share of its node's price: the largest fraction that it requests of any of
the node's allocatable resources. That is the price divided by the number of such pods that fill the
node. Every pod takes one of the node's pod slots, so a pod without requests costs one slot.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
import re
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import requests
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from collections.abc import Mapping

    from holdfast.api.core.v1 import core_pb2 as core

PRICE = "holdfast.dev/cost"
"""The annotation or label with a node's price. The annotation wins."""
HOURS_PER_MONTH = 730
"""A twelfth of a year, as cloud providers count it."""

_HOURS = {
    **dict.fromkeys(("h", "hr", "hour"), 1),
    **dict.fromkeys(("d", "day"), 24),
    **dict.fromkeys(("mo", "month"), HOURS_PER_MONTH),
}
_SYMBOLS = {"USD": "$", "EUR": "€", "GBP": "£", "INR": "₹"}
_RATE_CHARACTERS_MAX = 100
_CURRENCY = r"[$€£¥₹]|[A-Za-z]{3}"
_RATE = re.compile(
    rf"(?P<before>{_CURRENCY})? ?(?P<amount>[0-9]{{1,12}}(?:\.[0-9]{{1,12}})?|\.[0-9]{{1,12}})"
    rf" ?(?P<after>{_CURRENCY})? ?(?:/|-per-) ?(?P<period>[A-Za-z]{{1,12}})"
)


class Rate(NamedTuple):
    """An amount of money per hour."""

    amount_per_hour: float
    currency: str
    """A symbol such as "$", or an uppercase code such as "CHF". USD is "$", and EUR is "€"."""


@sized_cache(1024)
def parse_rate(text: str) -> Rate:
    """Parse a rate such as "3$/h", "$3/h", "0.12 EUR/day" or "40€/month".

    A label cannot contain "$" or "/", so "0.12USD-per-h" is also valid. Raises ValueError with a
    sentence that can follow the name of a field.
    """
    match = _RATE.fullmatch(text.strip()) if len(text) <= _RATE_CHARACTERS_MAX else None
    if match is None or bool(match["before"]) == bool(match["after"]):
        raise ValueError("must be an amount, a currency and a period, such as 3$/h or 40 EUR/month")
    if (hours := _HOURS.get(match["period"].lower())) is None:
        raise ValueError(f'has the unknown period "{match["period"]}": use h, day or month')
    currency = (match["before"] or match["after"]).upper()
    return Rate(float(match["amount"]) / hours, _SYMBOLS.get(currency, currency))


def format_amount(amount: float) -> str:
    """Format money with two decimals, or three significant digits if that is more precise."""
    decimals = min(max(2, 2 - math.floor(math.log10(abs(amount)))), 6) if amount else 0
    whole, _, fraction = f"{amount:.{decimals}f}".partition(".")
    fraction = fraction.rstrip("0")
    return f"{whole}.{fraction:0<2}" if fraction else whole


def format_money(amount: float, currency: str) -> str:
    """Format an amount with its currency, such as "0.50$" or "3 CHF"."""
    return f"{format_amount(amount)}{' ' if currency.isalpha() else ''}{currency}"


def format_rate(rate: Rate) -> str:
    """Format a rate per hour, such as "3$/h", "0.50$/h" or "0.0548 CHF/h"."""
    return f"{format_money(*rate)}/h"


def format_hourly_and_monthly(rate: Rate, sign: str = "") -> str:
    """Format a rate such as "0.25$/h (182.50$/month)", with `sign` before each amount."""
    monthly = format_money(rate.amount_per_hour * HOURS_PER_MONTH, rate.currency)
    return f"{sign}{format_rate(rate)} ({sign}{monthly}/month)"


def node_rate(node: core.Node) -> Rate | None:
    """Return a node's price, or None if it has no valid one."""
    text = node.metadata.annotations.get(PRICE) or node.metadata.labels.get(PRICE)
    try:
        return parse_rate(text) if text else None
    except ValueError:
        return None


def dominant_share(amounts: Mapping[str, int], allocatable: Mapping[str, int]) -> float:
    """Return the share of a node, from 0 to 1, that one pod with these amounts occupies."""
    shares = (
        count / allocatable[resource]
        for resource, count in {**amounts, requests.PODS: 1}.items()
        if allocatable.get(resource)
    )
    return min(max(shares, default=0.0), 1.0)


def pod_rate(pod_spec: core.PodSpec, node: core.Node) -> Rate | None:
    """Return what a pod costs on a node, or None if the node has no price.

    The spec may be a template's, in which a limit still stands for a missing request.
    """
    if (price := node_rate(node)) is None:
        return None
    allocatable = requests.amounts(node.status.allocatable)
    share = dominant_share(requested_amounts(pod_spec), allocatable)
    return Rate(price.amount_per_hour * share, price.currency)


def requested_amounts(pod_spec: core.PodSpec) -> dict[str, int]:
    """Return the requests of a pod or a template, in millicores and bytes."""

    def lacks_requests(container: core.Container) -> bool:
        return any(name not in container.resources.requests for name in container.resources.limits)

    if any(map(lacks_requests, (*pod_spec.containers, *pod_spec.initContainers))):
        pod_spec = type(pod_spec).FromString(pod_spec.SerializeToString())
        for container in (*pod_spec.containers, *pod_spec.initContainers):
            for name, limit in container.resources.limits.items():
                if name not in container.resources.requests:
                    container.resources.requests.get_or_create(name).CopyFrom(limit)
    return requests.total_of(pod_spec, "requests")
