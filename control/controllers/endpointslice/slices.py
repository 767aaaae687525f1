"""Packs a Service's endpoints into EndpointSlices, changing as few slices as possible.

Endpoints with the same ports and address family form a group, and share slices of at most 100
endpoints. An endpoint stays in its slice. New endpoints go first into slices that are changing
anyway, then into any with room, and then into new slices. Empty slices are deleted, except that a
desired group without endpoints keeps one empty slice.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

ENDPOINTS_MAX = 100


class SlicePort(NamedTuple):
    """One port of a slice."""

    name: str
    protocol: str
    number: int
    application: str = ""
    """The `appProtocol`."""


class SliceGroup(NamedTuple):
    """The properties that all endpoints of a slice share."""

    family: str
    """The address family: "IPv4" or "IPv6"."""
    ports: tuple[SlicePort, ...]


class SliceEndpoint(NamedTuple):
    """One endpoint of a slice."""

    address: str
    ready: bool
    serving: bool
    terminating: bool
    node: str
    pod: str
    uid: str
    hostname: str = ""
    zone: str = ""
    for_zone: str = ""
    """The zone whose clients should use the endpoint, or "" for no hint."""
    for_node: str = ""
    """The node whose clients should use the endpoint, or "" for no hint."""


class ExistingSlice(NamedTuple):
    """The contents of an existing slice."""

    name: str
    group: SliceGroup
    endpoints: dict[str, SliceEndpoint]
    """The endpoints by pod name."""


@dataclass(slots=True)
class SlicePlan:
    """The slices to create, update and delete."""

    created: list[tuple[SliceGroup, list[SliceEndpoint]]] = field(default_factory=list)
    updated: dict[str, list[SliceEndpoint]] = field(default_factory=dict)
    """The complete new endpoint list of each changed slice, by the slice's name."""
    deleted: list[str] = field(default_factory=list)


def plan(
    desired: dict[SliceGroup, dict[str, SliceEndpoint]], existing: Iterable[ExistingSlice]
) -> SlicePlan:
    """Return the fewest changes that yield the `desired` endpoints, given by group and pod name."""
    changes = SlicePlan()
    by_group: dict[SliceGroup, list[ExistingSlice]] = {group: [] for group in desired}
    for existing_slice in existing:
        if existing_slice.group in by_group:
            by_group[existing_slice.group].append(existing_slice)
        else:
            changes.deleted.append(existing_slice.name)
    for group, endpoints in desired.items():
        if endpoints:
            _plan_group(changes, group, endpoints, by_group[group])
            continue
        kept_empty = [old.name for old in by_group[group] if not old.endpoints][:1]
        changes.deleted += [old.name for old in by_group[group] if old.name not in kept_empty]
        if not kept_empty:
            changes.created.append((group, []))
    return changes


def _plan_group(
    changes: SlicePlan,
    group: SliceGroup,
    desired: dict[str, SliceEndpoint],
    existing: Sequence[ExistingSlice],
) -> None:
    unplaced = dict(desired)
    contents: dict[str, dict[str, SliceEndpoint]] = {}
    changed: dict[str, None] = {}
    for existing_slice in existing:
        retained = {pod: unplaced.pop(pod) for pod in existing_slice.endpoints if pod in unplaced}
        contents[existing_slice.name] = retained
        if retained != existing_slice.endpoints:
            changed[existing_slice.name] = None
    unchanged = [name for name in contents if name not in changed]
    for name in (*changed, *unchanged):
        capacity = ENDPOINTS_MAX - len(contents[name])
        if unplaced and capacity > 0:
            for pod in list(unplaced)[:capacity]:
                contents[name][pod] = unplaced.pop(pod)
            changed[name] = None
    for name in changed:
        if contents[name]:
            changes.updated[name] = list(contents[name].values())
        else:
            changes.deleted.append(name)
    remaining_endpoints = list(unplaced.values())
    for start in range(0, len(remaining_endpoints), ENDPOINTS_MAX):
        changes.created.append((group, remaining_endpoints[start : start + ENDPOINTS_MAX]))
