"""Reads from the cache what the planner needs, so that a thread can go on without the cache.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress import classes
from holdfast.api.objects import listening_ports, machine_ports, owners, port_grants
from holdfast.api.objects.storage import claims, replicated
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.api.rollout.status import revision_of
from holdfast.applications.model import kinds, layouts, names, observation, records
from holdfast.applications.model.port_addresses import PortAddress
from holdfast.control.controllers import port_homes, port_waits
from holdfast.control.controllers.machine_ports import address_of
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        Application,
        ApplicationRelease,
        ApplicationReleaseSpec,
        ApplicationSpec,
    )
    from holdfast.api.apps.v1.apps_pb2 import Deployment, ReplicaSet
    from holdfast.applications.model.observation import ObservedApplication
    from holdfast.control.cache import CacheEntry
    from holdfast.control.controllers.reconcile import ClusterView


def entries_of(view: ClusterView, namespace: str) -> dict[names.ObjectName, CacheEntry]:
    """Return all objects of a namespace that are of the kinds which a release writes."""
    return {
        (kind, entry.key.name): entry
        for kind in names.API_VERSIONS
        for entry in view.list(records.resource_of(kind), namespace)
    }


def observer(
    view: ClusterView, release: ApplicationRelease
) -> Callable[[ApplicationSpec], ObservedApplication]:
    """Return a function that observes the application of a spec as the view shows it now."""
    namespace = release.metadata.namespace
    entries = entries_of(view, namespace)
    pool = view.get(claims.CLASSES, "", replicated.CLASS)
    has_pool = pool is not None and pool.message.provisioner == replicated.DRIVER
    offered = [entry.message for entry in view.list(classes.INGRESS_CLASSES)]
    is_offered = any(each.metadata.name == gateway.CLASS_NAME for each in offered)
    needs_class = is_offered and not any(map(classes.is_default, offered))
    application = view.get(kinds.APPLICATIONS, namespace, release.spec.application)
    original = application.message.status.copiedFrom if application else ""
    marks = application.message.metadata.annotations if application else {}
    is_replicated, node_count = (
        marks.get(names.REPLICATED_ANNOTATION) == "true",
        len(view.list("nodes")),
    )
    policy, storage_format = policy_of(view, namespace), formats.in_view(view)
    features = (entry.message.status.declaredFeatures for entry in view.list("nodes"))
    has_machine_ports = all(machine_ports.FEATURE in each for each in features)
    deployments = (entry for (kind, _), entry in entries.items() if kind == "Deployment")
    addresses = {each.key.name: _port_addresses(view, each.message) for each in deployments}
    revisions = [*view.list(port_waits.SETS, namespace)]

    def observe(spec: ApplicationSpec) -> ObservedApplication:
        found = {key: entry.message for key, entry in entries.items()}
        return replace(
            observation.observe(spec, namespace, found),
            has_pool=has_pool,
            is_replicated=is_replicated,
            has_several_nodes=node_count > 1,
            ingress_class=gateway.CLASS_NAME if needs_class else "",
            original=original,
            policy=policy,
            has_machine_ports=has_machine_ports,
            port_addresses=addresses,
            storage_format=storage_format,
            portless=_portless(entry.message for entry in revisions),
        )

    return observe


def _port_addresses(view: ClusterView, deployment: Deployment) -> list[PortAddress]:
    if names.PORTS_ANNOTATION not in deployment.metadata.annotations and not port_grants.used_by(
        deployment.spec.template.spec
    ):
        return []
    nodes = (view.get("nodes", "", name) for name in port_homes.recorded(view, deployment))
    return [PortAddress(each.key.name, address_of(each.message)) for each in filter(None, nodes)]


def _portless(revisions: Iterable[ReplicaSet]) -> set[names.ObjectName]:
    by_owner: dict[names.ObjectName, list[ReplicaSet]] = {}
    for each in sorted(revisions, key=revision_of, reverse=True):
        if owner := owners.controller_of(each.metadata):
            by_owner.setdefault((owner.kind, owner.name), []).append(each)
    return {
        key
        for key, own in by_owner.items()
        if (record := port_waits.first_record(own))
        if not record.metadata.annotations.get(listening_ports.OBSERVED)
    }


def known_identity(
    view: ClusterView, release: ApplicationRelease, history: Sequence[ApplicationRelease]
) -> ApplicationSpec | None:
    """Return a spec with the layout and the name of a release's application, if that exists."""
    entry = view.get(kinds.APPLICATIONS, release.metadata.namespace, release.spec.application)
    if entry is not None:
        application: Application = entry.message
        return application.spec
    return history[-1].status.spec if history else None


def identity_of(request: ApplicationReleaseSpec, known: ApplicationSpec | None) -> ApplicationSpec:
    """Return a spec with the layout and the name that a request means. Raises ApiError."""
    wanted = request.description
    if known is None:
        return wanted
    title = layouts.of(known).title
    if request.HasField("description") and layouts.of(wanted).title != title:
        raise ApiError(Reason.CONFLICT, f'spec.application: "{request.application}" is the {title}')
    return known


def policy_of(view: ClusterView, namespace: str) -> NamespacePolicy:
    """Return what the pods of a namespace may do."""
    entry = view.get("namespaces", "", namespace)
    return NamespacePolicy.of(entry.message) if entry else NamespacePolicy()


def secrets_of(view: ClusterView, namespace: str, wanted: Iterable[str]) -> records.SecretsByName:
    """Return those of the named Secrets that exist."""
    entries = (view.get("secrets", namespace, name) for name in wanted)
    return {entry.key.name: entry.message for entry in entries if entry is not None}
