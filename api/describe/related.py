"""Fetch the objects that `describe` shows besides the object itself, such as events and pods.

This is the only module of the package that calls the API.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from holdfast.api.describe.hooks import describers
from holdfast.api.errors import ApiError, Reason

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

SERVICE_LABEL = "kubernetes.io/service-name"
OWNERS = ("daemonsets.apps", "replicasets.apps", "replicationcontrollers")
"""The resources whose descriptions count their pods."""
_WITHOUT_RELATED = ("configmaps", "jobs.batch", "pods", "secrets")
"""The most used resources that show only Events. A command need not load any feature for them."""


@dataclass(slots=True)
class RelatedObjects:
    """The objects that are related to the one being described."""

    events: list[Any] = field(default_factory=list)
    """Sorted from oldest to newest."""
    pods: list[Any] = field(default_factory=list)
    """The pods that run on a Node, belong to a workload, use a claim or match a NetworkPolicy."""
    replica_sets: list[Any] = field(default_factory=list)
    """For a Deployment, all ReplicaSets in its namespace."""
    slices: list[Any] = field(default_factory=list)
    """The EndpointSlices of a Service, or of an Ingress's backends."""
    services: list[Any] | None = None
    """For an Ingress, all Services in its namespace, or None if the user may not list them."""
    ranges: list[Any] = field(default_factory=list)
    """The LimitRanges of a Namespace."""
    quotas: list[Any] = field(default_factory=list)
    """The ResourceQuotas of a Namespace."""
    forbidden: list[str] = field(default_factory=list)
    """The error for each list that the user may not read. The description omits those parts."""


async def fetch_related(
    client: Client, kind: Kind, message: Any, *, events: bool
) -> RelatedObjects:
    """Fetch the related objects for a description, including Events if `events` is set."""
    related = RelatedObjects()
    if events and kind.resource != "events":
        with _if_allowed(related):
            related.events = await _events(client, kind, message)
    if kind.resource not in _WITHOUT_RELATED:
        with _if_allowed(related):
            await _fetch_non_events(client, kind, message, related)
    return related


@contextlib.contextmanager
def _if_allowed(related: RelatedObjects) -> Iterator[None]:
    """Record a Forbidden error in `related` instead of raising it."""
    try:
        yield
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN:
            raise
        related.forbidden.append(error.message)


async def _fetch_non_events(
    client: Client, kind: Kind, message: Any, related: RelatedObjects
) -> None:
    """Fetch the related objects other than Events into `related`."""
    from holdfast.api import selectors
    from holdfast.api.objects import network_policy, owners, readiness
    from holdfast.api.objects.storage import claims

    name, namespace = message.metadata.name, message.metadata.namespace
    if kind.resource == "nodes":
        listing = await client.list("pods", fields=f"spec.nodeName={name}")
        related.pods = listing.objects
    elif kind.resource == "namespaces":
        related.ranges = (await client.list("limitranges", name)).objects
        related.quotas = (await client.list("resourcequotas", name)).objects
    elif kind.resource in OWNERS:
        labels = str(selectors.from_message(message.spec.selector))
        related.pods = [
            pod
            for pod in (await client.list("pods", namespace, labels=labels)).objects
            if owners.is_controlled_by(pod.metadata, message.metadata.uid)
        ]
    elif kind.resource == claims.CLAIMS:
        listing = await client.list("pods", namespace)
        related.pods = [pod for pod in listing.objects if name in claims.used_by(pod)]
    elif kind.resource == network_policy.RESOURCE:
        labels = str(selectors.from_message(message.spec.podSelector))
        listing = await client.list("pods", namespace, labels=labels)
        related.pods = [
            pod
            for pod in listing.objects
            if not pod.spec.hostNetwork and not readiness.pod_finished(pod)
        ]
    elif kind.resource == "deployments.apps":
        related.replica_sets = (await client.list("replicasets.apps", namespace)).objects
    elif kind.resource == "services":
        labels = f"{SERVICE_LABEL}={name}"
        listing = await client.list("endpointslices.discovery.k8s.io", namespace, labels=labels)
        related.slices = listing.objects
    elif fetch := describers().fetchers.get(kind.resource):
        await fetch(client, message, related)


async def _events(client: Client, kind: Kind, message: Any) -> list[Any]:
    """List an object's events, excluding those of earlier objects with the same kind and name.

    Events are matched by UID if they have one. As with the kubelet, a node's events use its name as
    the UID.
    """
    meta = message.metadata
    fields = f"involvedObject.kind={kind.kind},involvedObject.name={meta.name}"
    listing = await client.list("events", meta.namespace, fields=fields)
    uids = {"", meta.uid, meta.name}
    events = [event for event in listing.objects if event.involvedObject.uid in uids]
    return sorted(events, key=_event_sort_key)


def _event_sort_key(event: Any) -> tuple[int, str]:
    last_seen = event.lastTimestamp.seconds or event.eventTime.seconds
    return (last_seen or event.metadata.creationTimestamp.seconds, event.metadata.name)
