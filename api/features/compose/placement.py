"""Keep the services of a project with their data, as they would be on one machine.

Services that share a claim or a path of the node, directly or through others, form a group. The
scheduler keeps a group's claims together. It knows nothing about paths, so `up` ties a group that
mounts one to a node. A claim that all nodes can mount at once joins no services.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import sharing, volumes
from holdfast.api.features.compose.context import ComposeConversion, PodDraft, Tree
from holdfast.api.features.compose.traefik import proxy
from holdfast.api.objects import templates
from holdfast.api.objects.storage import colocation

_SYSTEM_PATH = re.compile(
    r"/(etc/(localtime|timezone|ssl/certs)|usr/share/zoneinfo|(usr/)?lib/modules|dev/u?random)(/.*)?"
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


def find_groups(conversion: ComposeConversion) -> list[ServiceGroup]:
    """Return the groups of all services, because one that is not selected may start later."""
    scratch = ComposeConversion(conversion.project, conversion.options, conversion.files)
    groups: list[ServiceGroup] = []
    for name, service in sorted(conversion.project.services.items()):
        if proxy.is_replaced(service):
            continue
        group = _own_group(scratch, name)
        for other in [*filter(group.overlaps, groups)]:
            groups.remove(other)
            group = ServiceGroup(
                group.services | other.services,
                group.claims | other.claims,
                group.paths | other.paths,
                group.binders | other.binders,
            )
        groups.append(group)
    return groups


def _own_group(scratch: ComposeConversion, name: str) -> ServiceGroup:
    project = scratch.project
    pod = PodDraft(scratch, name, project.services[name], project.replicas(name))
    with contextlib.suppress(ApiError):  # It is reported if the service is selected.
        volumes.mount_volumes(pod)

    def values(source: str, field: str) -> frozenset[str]:
        return frozenset(v[source][field] for v in pod.spec.get("volumes", ()) if source in v)

    paths = [path for path in values("hostPath", "path") if not _SYSTEM_PATH.fullmatch(path)]
    claims = values("persistentVolumeClaim", "claimName")
    return ServiceGroup(
        frozenset([name]),
        frozenset(claim for claim in claims if not sharing.is_on_all_nodes(scratch, claim)),
        frozenset(map(PurePosixPath, paths)),
        frozenset([name] if paths else ()),
    )


def colocate_claims(conversion: ComposeConversion) -> None:
    """Annotate each claim of a group of several services with the group's claims."""
    for group in find_groups(conversion):
        if len(group.services) > 1:
            for name in group.claims:
                if claim := conversion.objects.get(("PersistentVolumeClaim", name)):
                    peers = ",".join(sorted(group.claims))
                    claim["metadata"]["annotations"] = {colocation.ANNOTATION: peers}


def tie_to_nodes(pod: PodDraft) -> None:
    """Restrict a pod to the nodes that the options give its service, if any."""
    terms: list[Tree] = [
        {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        for node in pod.conversion.options.nodes.get(pod.name, ())
    ]
    if terms:
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
        pod.spec["affinity"] = {"nodeAffinity": required}


def beside_previous_release(labels: Mapping[str, str]) -> Tree:
    """Return an affinity for the nodes of the earlier revision. New pods still spread."""
    term = {
        "labelSelector": {"matchLabels": dict(labels)},
        "mismatchLabelKeys": [templates.HASH_LABEL],
        "topologyKey": "kubernetes.io/hostname",
    }
    preferred = [{"weight": 100, "podAffinityTerm": term}]
    return {"podAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}}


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


def portability_warnings(conversion: ComposeConversion) -> list[str]:
    """Return what the objects alone do not ensure on several nodes."""
    warnings = []
    for group in find_groups(conversion):
        if group.services.isdisjoint(conversion.services):
            continue
        for name in sorted(group.binders - conversion.options.nodes.keys()):
            reason = "the pod may run on a node without its files; name the node with --bind-node"
            warnings.append(f"services.{name}.volumes: {reason}")
        if group.claims and len(group.services) > 1:
            listed = ", ".join(sorted(group.services))
            warnings.append(f"{listed} share volumes, and only Holdfast keeps them on one node")
    return warnings
