"""The strategy of Nodes, which may register with a status and a price, and get a pod CIDR.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from difflib import get_close_matches
from typing import TYPE_CHECKING, Any

import holdfast.control.registry.deleted_nodes as deleted_nodes
from holdfast.api.errors import Cause, CauseReason, invalid
from holdfast.api.objects import cost, readiness, taints
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.api.objects.pods.resources import is_extended
from holdfast.api.values import quantity
from holdfast.control.registry.addresses import nodes
from holdfast.control.registry.drafts import Draft, RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core

ADDED = "holdfast.dev/added-resources"
"""The annotation that lists the extended resources that clients other than the agent added.

Without this list, such a resource would look like one that the agent has stopped offering.
"""
_AGENT_CONDITION_TYPES = frozenset(("Ready", *taints.PRESSURE_TAINTS))
_PREFIX = "holdfast.dev/"
_COMPARED_MAX = 20
"""The most keys of one node that are checked for a misspelling."""
_LABEL_RULE = "must be an amount, a currency code and a period, such as 0.12USD-per-h"


def admit_price(new: core.Node, old: core.Node | None) -> None:
    """Raise ApiError if a new or changed price is invalid."""
    errors = FieldErrors()
    for field in ("annotations", "labels"):
        text = getattr(new.metadata, field).get(cost.PRICE)
        if text is None or (
            old is not None and getattr(old.metadata, field).get(cost.PRICE) == text
        ):
            continue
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


class NodeStrategy(Strategy):
    """Allocates pod CIDRs, and preserves what other writers have added to a Node's status."""

    has_addresses = True

    def before_create(self, new: Any, _context: RequestContext) -> None:
        """Keep the status: a node may report its capacity and readiness when it registers."""

    def admit(self, new: Any, old: Any, _context: RequestContext) -> None:
        admit_price(new, old)

    def content_warnings(self, new: Any, _context: RequestContext) -> tuple[str, ...]:
        return price_warnings(new)

    def allocate(self, new: Any, old: Any, context: RequestContext) -> list[StoreWrite]:
        return nodes.allocate(new, old, context)

    def release(self, old: Any, context: RequestContext) -> list[StoreWrite]:
        return nodes.release(old, context) + deleted_nodes.tombstones(old, context)

    def replace_deleted(self, old: Any, revision: int, context: RequestContext) -> Draft | None:
        return deleted_nodes.replacement(old, revision, context)

    def keep_external_status(self, new: Any, old: Any) -> None:
        """Keep other writers' resources and conditions, which the node agent's update omits."""
        status = new.status
        if readiness.cannot_enforce_policy(old) and readiness.node_ready(new):
            # The leader marked the node as not Ready because it cannot enforce NetworkPolicy. The
            # agent does not know that, so keep the condition until the leader clears it.
            ready = readiness.condition(status.conditions, "Ready")
            ready.CopyFrom(readiness.condition(old.status.conditions, "Ready"))
        for name in _added_resources(old).difference(status.capacity):
            _copy_resource(status.capacity, old.status.capacity, name)
            _copy_resource(status.allocatable, old.status.allocatable, name)
        agent_types = _AGENT_CONDITION_TYPES.union(
            condition.type for condition in status.conditions
        )
        status.conditions.extend(
            condition for condition in old.status.conditions if condition.type not in agent_types
        )

    def record_external_status(self, new: Any, old: Any) -> None:
        """Record added extended resources in the `ADDED` annotation.

        If an update changes the capacity of such a resource but not its allocatable amount, the
        allocatable amount is set to the new capacity.
        """
        new_status, old_status = new.status, old.status
        newly_added = {
            name
            for name in new_status.capacity
            if is_extended(name) and name not in old_status.capacity
        }
        added = _added_resources(old) | newly_added
        for name in added:
            is_resized = new_status.capacity.get(name) != old_status.capacity.get(name)
            if is_resized and new_status.allocatable.get(name) == old_status.allocatable.get(name):
                _copy_resource(new_status.allocatable, new_status.capacity, name)
        if remaining := added.intersection(new_status.capacity):
            new.metadata.annotations[ADDED] = ",".join(sorted(remaining))
        elif ADDED in new.metadata.annotations:
            del new.metadata.annotations[ADDED]

    def validate_status(self, new: Any, _old: Any, _context: RequestContext) -> list[Cause]:
        """Reject quantities that the scheduler could not use: malformed or negative ones."""
        causes = []
        for field in ("capacity", "allocatable"):
            for resource, value in getattr(new.status, field).items():
                try:
                    amount = quantity.parse(value.string)
                except quantity.QuantityError as error:
                    message = str(error)
                else:
                    message = "must not be negative" if amount < 0 else ""
                if message:
                    path = f"status.{field}[{resource}]"
                    causes.append(Cause(CauseReason.INVALID, path, message))
        return causes


def _added_resources(node: Any) -> set[str]:
    """Return the extended resources that the Node's `ADDED` annotation lists."""
    return set(filter(is_extended, node.metadata.annotations.get(ADDED, "").split(",")))


def _copy_resource(into: Any, source: Any, name: str) -> None:
    """Copy one resource from `source` to `into`, or remove it if `source` lacks it."""
    if name in source:
        into.get_or_create(name).CopyFrom(source.get(name))
    elif name in into:
        del into[name]


STRATEGIES = {"nodes": NodeStrategy()}
