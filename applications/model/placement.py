"""Keep the services of an application with their data, as they would be on one machine.

Services that share a claim or a path of the node, directly or through others, form a group. The
scheduler keeps a group's claims together. It knows nothing about paths, so `up` ties a group that
mounts one, or uses a device, to a node. A claim that all nodes can mount at once joins no services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import node_files
from holdfast.api.objects.storage import replicated
from holdfast.applications.model import descriptions, slots
from holdfast.applications.model.roles import VolumeUse

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationService,
        ApplicationSpec,
        ApplicationVolume,
    )
    from holdfast.applications.model.facts import CompileFacts

_SYSTEM_PATH = re.compile(
    r"/(etc/(localtime|timezone|ssl/certs)|usr/share/zoneinfo|(usr/)?lib/modules"
    r"|dev/(fuse|full|net/tun|null|u?random|zero))(/.*)?"
)
"""Paths that every node has, and for which any node's own will do."""


class ServiceGroup(NamedTuple):
    """Services that belong on one node."""

    services: frozenset[str]
    claims: frozenset[str]
    paths: frozenset[PurePosixPath]
    binders: frozenset[str]
    """The services that mount one of the `paths`."""

    def overlaps(self, other: ServiceGroup) -> bool:
        """Return whether two groups have files in common."""
        return bool(self.claims & other.claims) or any(
            ours.is_relative_to(theirs) or theirs.is_relative_to(ours)
            for ours in self.paths
            for theirs in other.paths
        )


def shared_class(volume: ApplicationVolume, facts: CompileFacts) -> str:
    """Return the class of a volume's claim if that is ReadWriteMany, or else "".

    A new volume must ask for that, or have assets. SQLite in WAL mode and Unix sockets work only
    among the processes of one machine, and nothing shows whether it will hold them.
    """
    if existing := facts.claims.get(volume.name):  # An existing claim cannot change.
        return existing.shared_class
    has_assets = facts.replicates and volume.resolvedUse == VolumeUse.ASSETS
    return replicated.CLASS if has_assets or (volume.shared and facts.has_pool) else ""


def class_of(volume: ApplicationVolume, facts: CompileFacts) -> str:
    """Return the class that a volume's claim names, or "" for the default one."""
    if existing := facts.claims.get(volume.name):
        return existing.shared_class or existing.pinned_class
    return replicated.CLASS if facts.replicates else shared_class(volume, facts)


def peers_of(spec: ApplicationSpec, facts: CompileFacts) -> dict[str, str]:
    """Return the value of `colocation.ANNOTATION` for each claim that needs one.

    A replicated claim that only one node can mount needs it even alone, to keep its pods together.
    """
    volumes, found = {each.name: each for each in spec.volumes}, {}
    for group in find_groups(spec, facts):
        later = {peer for name in group.claims for peer in volumes[name].colocateWith}
        for name in group.claims:
            if len(group.services) > 1 or later:
                found[name] = ",".join(sorted(group.claims | later))
            elif class_of(volumes[name], facts) == replicated.CLASS:
                found[name] = name
    return found


def find_groups(spec: ApplicationSpec, facts: CompileFacts) -> list[ServiceGroup]:
    """Return the groups of all services."""
    volumes = {volume.name: volume for volume in spec.volumes}
    groups: dict[str, ServiceGroup] = {}  # by the last service that has joined
    by_claim: dict[str, str] = {}
    with_paths: set[str] = set()
    for service in sorted(spec.services, key=lambda each: each.name):
        mounted = [volumes[mount.volume] for mount in service.mounts if mount.volume]
        group = _own_group(service, mounted, facts)
        near = {by_claim[claim] for claim in group.claims if claim in by_claim}
        near.update(with_paths if group.paths else ())
        for name in [name for name in near if group.overlaps(groups[name])]:
            other = groups.pop(name)
            with_paths.discard(name)
            group = ServiceGroup(
                group.services | other.services,
                group.claims | other.claims,
                group.paths | other.paths,
                group.binders | other.binders,
            )
        groups[service.name] = group
        by_claim |= dict.fromkeys(group.claims, service.name)
        if group.paths:
            with_paths.add(service.name)
    return [*groups.values()]


def _own_group(
    service: ApplicationService, volumes: Sequence[ApplicationVolume], facts: CompileFacts
) -> ServiceGroup:
    paths = [volume.hostPath.path for volume in volumes if volume.HasField("hostPath")]
    paths += (device.source for device in service.devices)
    paths = [
        path for path in paths if not (node_files.is_public(path) or _SYSTEM_PATH.fullmatch(path))
    ]
    claims = [*filter(descriptions.is_claim, volumes)]
    if slots.spans_nodes(service):  # Each of its nodes has paths and claims of its own.
        paths, claims = [], [each for each in claims if not slots.pattern_for(service, each)]
    return ServiceGroup(
        frozenset([service.name]),
        frozenset(each.name for each in claims if shared_class(each, facts) != replicated.CLASS),
        frozenset(map(PurePosixPath, paths)),
        frozenset([service.name] if paths else ()),
    )


def assign_nodes(
    group: ServiceGroup,
    recorded: Mapping[str, Sequence[str]],
    running: Mapping[str, Sequence[str]],
) -> dict[str, Sequence[str]]:
    """Return the nodes of a group's services, or {} if nothing says where its files are.

    A service stays where it is `recorded` or `running`, because it may have written there. One that
    runs without a path is left alone: its claim holds it, and a change would replace its pod.
    """
    known = {**running, **recorded}
    located = sorted(group.binders & known.keys()) or sorted(group.services & known.keys())
    if not located:
        return {}
    return {
        name: known.get(name, known[located[0]])
        for name in group.services
        if name in group.binders or name in recorded or name not in running
    }
