"""Tracks the pods that each Service selects, incrementally and without scanning.

Each Service is indexed under one key-value pair of its selector, so a changed pod finds its
candidate Services through its own labels. Only the fields that appear in an endpoint are kept, and
a pod update that leaves them unchanged affects no Service.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import readiness, run_states, task_templates, unreachable
from holdfast.api.objects.references import selects
from holdfast.api.objects.requests import is_sidecar
from holdfast.api.objects.rules.endpoints import endpoint_ip
from holdfast.system.network import ip_families
from holdfast.system.structures import multimaps

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.controllers.reconcile import ClusterView

Pair = tuple[str, str]
"""A label's key and value."""
ServiceKey = tuple[str, str]
"""The namespace and name of a Service."""


class ServiceMember(NamedTuple):
    """The fields of a pod that its endpoints are built from."""

    name: str
    uid: str
    addresses: Mapping[str, str]
    """The pod's addresses that an endpoint may have, by IP family."""
    node: str
    serving: bool
    terminating: bool
    hostname: str
    subdomain: str
    ports: tuple[tuple[str, str, int], ...]
    """The pod's named ports, as (name, protocol, number)."""
    silent: bool = False
    """Whether the pod was serving when its node became unreachable, with no report since."""


class ServiceMembers:
    """The pods that each Service selects, which are called its members."""

    def __init__(self) -> None:
        self._selectors: dict[ServiceKey, dict[str, str]] = {}
        self._by_label: dict[str, dict[Pair, dict[ServiceKey, None]]] = {}  # by namespace
        self._members: dict[ServiceKey, dict[str, ServiceMember]] = {}

    def of(self, service: ServiceKey) -> Mapping[str, ServiceMember]:
        """Return a Service's members by pod name."""
        return self._members.get(service, {})

    def service_changed(self, view: ClusterView, update: CacheUpdate) -> None:
        """Apply a Service update. A changed selector is matched against the existing pods."""
        service = (update.entry.key.namespace, update.entry.key.name)
        selector = dict(update.new.message.spec.selector) if update.new else {}
        if selector == self._selectors.get(service, {}):
            return
        self._remove_service(service)
        if not selector:
            return
        self._selectors[service] = selector
        label_index = self._by_label.setdefault(service[0], {})
        label_index.setdefault(min(selector.items()), {})[service] = None
        members = self._members.setdefault(service, {})
        for pod in view.list("pods", service[0]):
            if selects(selector, pod.labels):
                _put(members, pod.key.name, from_pod(pod.message))

    def pod_changed(self, update: CacheUpdate) -> list[ServiceKey]:
        """Apply a pod update, and return the Services whose members it changed."""
        old, new = update.old, update.new
        _, namespace, name = update.entry.key
        label_index = self._by_label.get(namespace)
        if not label_index:
            return []
        selecting_now = dict.fromkeys(self._services_selecting(label_index, new))
        no_longer_selecting = [
            s for s in self._services_selecting(label_index, old) if s not in selecting_now
        ]
        new_member = from_pod(new.message) if new is not None and selecting_now else None
        changed = [s for s in selecting_now if _put(self._members[s], name, new_member)]
        return changed + [s for s in no_longer_selecting if _put(self._members[s], name, None)]

    def services_of(self, pod: CacheEntry) -> Iterable[ServiceKey]:
        """Return the Services that select a pod."""
        return self._services_selecting(self._by_label.get(pod.key.namespace, {}), pod)

    def _services_selecting(
        self, label_index: Mapping[Pair, Mapping[ServiceKey, None]], entry: CacheEntry | None
    ) -> Iterable[ServiceKey]:
        if entry is None:
            return
        labels = entry.labels
        for pair in labels.items():
            for service in label_index.get(pair, ()):
                if selects(self._selectors[service], labels):
                    yield service

    def _remove_service(self, service: ServiceKey) -> None:
        selector = self._selectors.pop(service, None)
        self._members.pop(service, None)
        if selector:
            label_index = self._by_label[service[0]]
            pair = min(selector.items())
            multimaps.discard(label_index, pair, service)
            if not label_index:
                del self._by_label[service[0]]


def from_pod(pod: core.Pod) -> ServiceMember | None:
    """Return the pod as a member, or None if it has no address yet or has finished."""
    if not pod.status.podIP or readiness.pod_finished(pod):
        return None
    ports = tuple(
        (port.name, port.protocol or "TCP", port.containerPort)
        for container in (*pod.spec.containers, *filter(is_sidecar, pod.spec.initContainers))
        for port in container.ports
        if port.name
    )
    serving = readiness.pod_ready(pod)
    return ServiceMember(
        pod.metadata.name,
        pod.metadata.uid,
        _addresses(pod),
        pod.spec.nodeName,
        serving,
        pod.metadata.HasField("deletionTimestamp") or run_states.is_halted(pod),
        task_templates.dns_label(task_templates.hostname_of(pod)) or pod.spec.hostname,
        pod.spec.subdomain,
        ports,
        not serving and unreachable.is_marked_unready(pod),
    )


def _addresses(pod: core.Pod) -> dict[str, str]:
    """Return the pod's first usable address of each IP family.

    Addresses for which `endpoint_ip` reports a problem, such as loopback, are left out, because the
    whole EndpointSlice would be rejected.
    """
    by_family: dict[str, str] = {}
    for address in (pod.status.podIP, *(entry.ip for entry in pod.status.podIPs)):
        family = ip_families.family_of(address)
        if family not in by_family and not endpoint_ip(address):
            by_family[family] = ip_families.canonical(address)
    return by_family


def _put(members: dict[str, ServiceMember], name: str, fresh: ServiceMember | None) -> bool:
    """Set one member, or remove it if `fresh` is None. Return whether anything changed."""
    if members.get(name) == fresh:
        return False
    if fresh is None:
        del members[name]
    else:
        members[name] = fresh
    return True
