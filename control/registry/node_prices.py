"""Checks the price that is written to a Node.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from difflib import get_close_matches
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason, invalid
from holdfast.api.objects import cost
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

_PREFIX = "holdfast.dev/"
_COMPARED_MAX = 20
"""The most keys of one node that are checked for a misspelling."""
_LABEL_RULE = "must be an amount, a currency code and a period, such as 0.12USD-per-h"


def admit_price(new: core.Node, old: core.Node | None, view: formats.RowLookup) -> None:
    """Raise ApiError if a new or changed price is invalid, or the cluster is being upgraded."""
    errors = FieldErrors()
    for field in ("annotations", "labels"):
        text = getattr(new.metadata, field).get(cost.PRICE)
        if text is None or (
            old is not None and getattr(old.metadata, field).get(cost.PRICE) == text
        ):
            continue
        if formats.in_view(view) < formats.APPLICATIONS:
            message = f"{cost.PRICE} is unavailable {formats.until(formats.APPLICATIONS)}"
            raise ApiError(Reason.FORBIDDEN, message, "nodes")
        try:
            cost.parse_rate(text)
        except ValueError as error:
            rule = _LABEL_RULE if field == "labels" else str(error)
            errors.invalid(f"metadata.{field}[{cost.PRICE}]", text, rule)
    if errors:
        raise invalid("Node", new.metadata.name, errors)


def price_warnings(node: core.Node) -> tuple[str, ...]:
    """Return a warning for each key that was probably meant to be the price."""
    keys = {*node.metadata.annotations, *node.metadata.labels}
    return tuple(
        f'"{key}" has no effect; did you mean "{cost.PRICE}"?'
        for key in sorted(key for key in keys if key.startswith(_PREFIX))[:_COMPARED_MAX]
        if key != cost.PRICE
        and get_close_matches(key.removeprefix(_PREFIX).lower(), ("cost", "price"), cutoff=0.75)
    )
