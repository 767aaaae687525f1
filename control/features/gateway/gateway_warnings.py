"""Warns the caller of a request after which NetworkPolicies keep the gateway from a routed pod.

That takes a policy, a route, a Service and a workload, in any order, so the states before and after
the whole request are compared. Only objects of the written namespace count, and only those that
the caller may list.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import cache, cached_property, partial
from typing import TYPE_CHECKING, Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.crd.objects import content_of
from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.networkpolicy import connectivity
from holdfast.api.objects import network_policy, references
from holdfast.control.access.authorization import decide
from holdfast.control.features.gateway.controllers.gateway_api.objects import backend_services
from holdfast.control.features.gateway.gateway_access import (
    ClusterGateways,
    NamespaceAccess,
)
from holdfast.control.features.gateway.ingress_claims import stored_classes
from holdfast.control.registry.intents import IntentVerb, WriteResult

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from holdfast.api.errors import ApiError
    from holdfast.api.identity import Identity
    from holdfast.api.messages import UnknownObject
    from holdfast.control.cache import CacheEntry
    from holdfast.control.registry.commit_request import WriteBatch
    from holdfast.control.store.commands import Key

    _Lister = Callable[[str], Sequence[Any]]
    _Versions = Mapping[Key, CacheEntry | None]

_ROUTES = (gateway.HTTP_ROUTES, gateway.GRPC_ROUTES, gateway.TLS_ROUTES, gateway.TCP_ROUTES)
_WORKLOADS = ("deployments.apps", "statefulsets.apps", "daemonsets.apps")
RESOURCES = frozenset((network_policy.RESOURCE, "services", INGRESSES, *_ROUTES, *_WORKLOADS))
"""The resources whose writes are checked."""
WARNINGS_MAX = 10
"""The most warnings about one namespace."""
EXAMINED_MAX = 10_000
"""Once one request has examined this many objects, it gets no more warnings."""


class GatewayWarner:
    """Checks one request. Create it before the request is committed."""

    def __init__(self, request: WriteBatch) -> None:
        self._request = request
        self._view = request.context.view
        self._examined = 0
        self._positions: dict[tuple[Identity, str], list[int]] = {}  # by caller and namespace
        self._before: dict[Key, CacheEntry | None] = {}
        for position, (intent, key) in enumerate(zip(request.intents, request.keys, strict=True)):
            if key.resource in RESOURCES and not intent.subresource:
                caller = intent.caller or request.context.caller
                if not caller.is_system_component:
                    self._positions.setdefault((caller, key.namespace), []).append(position)
                    self._before[key] = self._view.get(*key)

    def add_warnings(self, results: list[WriteResult | ApiError]) -> None:
        """Add the warnings about each namespace to the result of its last successful write."""
        intents, keys = self._request.intents, self._request.keys
        for (caller, namespace), positions in self._positions.items():
            written = {
                position: result
                for position in positions
                if isinstance(result := results[position], WriteResult)
            }
            after = {
                keys[position]: None
                if intents[position].verb is IntentVerb.DELETE
                else result.entry
                for position, result in written.items()
            }
            if written and (warnings := self._warnings(caller, namespace, after)):
                position, result = written.popitem()
                results[position] = result._replace(warnings=(*result.warnings, *warnings))

    def _warnings(self, caller: Identity, namespace: str, after: _Versions) -> list[str]:
        def denied_with(versions: _Versions) -> set[tuple[str, int]]:
            return set(
                self._denied(namespace, cache(partial(self._list, caller, namespace, versions)))
            )

        policies = network_policy.RESOURCE
        if not self._view.count(policies) and all(key.resource != policies for key in after):
            return []
        if denied := denied_with(after):
            denied -= denied_with({key: self._before[key] for key in after})
        return [
            f'no NetworkPolicy admits the gateway to the isolated pods of Service "{name}", so '
            f"they get no requests from its routes; `holdfast why connection gateway "
            f"service/{name}:{port} -n {namespace}` prints the missing policy"
            for name, port in sorted(denied)[:WARNINGS_MAX]
            if self._examined < EXAMINED_MAX
        ]

    @cached_property
    def _gateways(self) -> ClusterGateways:
        return ClusterGateways(self._view)

    def _list(
        self, caller: Identity, namespace: str, versions: _Versions, resource: str
    ) -> list[Any]:
        """Return the objects of a resource, with `versions` in place of the stored ones."""
        if self._examined >= EXAMINED_MAX:
            return []
        entries = [e for e in self._view.list(resource, namespace) if e.key not in versions]
        entries += [entry for key, entry in versions.items() if entry and key.resource == resource]
        self._examined += len(entries)
        if not entries or self._examined >= EXAMINED_MAX:
            return []
        if not decide(caller, "list", resource, namespace=namespace, view=self._view).allowed:
            return []
        # A workload's template stands for its pods.
        return [entry.message for entry in entries if resource != "pods" or not entry.owner]

    def _denied(self, namespace: str, objects: _Lister) -> Iterator[tuple[str, int]]:
        """Yield the name and port of each routed Service with a pod that denies the gateway."""
        if not objects(network_policy.RESOURCE):
            return
        if not (routed := set(self._backends(namespace, objects))):
            return
        access = NamespaceAccess(objects(network_policy.RESOURCE), self._gateways)
        pods = [
            _pod_end(resource, item)
            for resource in (*_WORKLOADS, "pods")
            for item in objects(resource)
        ]
        for service in objects("services"):
            name, selector = service.metadata.name, references.selector_of(service)
            if not selector:
                continue
            for port in service.spec.ports:
                if routed.isdisjoint(((name, port.port), (name, port.name))):
                    continue
                self._examined += len(pods)
                if self._examined < EXAMINED_MAX and any(
                    references.selects(selector, pod.labels)
                    and (number := connectivity.target_port(pod, port))
                    and access.decide(pod, number) is connectivity.GatewayAccess.DENIED
                    for pod in pods
                ):
                    yield name, port.port

    def _backends(self, namespace: str, objects: _Lister) -> Iterator[tuple[str, int | str]]:
        """Yield the name and port of each Service to which the built-in gateway has a route."""
        for ingress in filter(stored_classes(self._view).serves, objects(INGRESSES)):
            paths = (p for rule in ingress.spec.rules for p in rule.ingressRuleValue.http.paths)
            for backend in (ingress.spec.defaultBackend, *(path.backend for path in paths)):
                yield backend.service.name, backend.service.port.name or backend.service.port.number
        for route in (route for resource in _ROUTES for route in objects(resource)):
            spec = content_of(route).get("spec", {})
            if any(self._is_built_in(parent, namespace) for parent in spec.get("parentRefs", ())):
                yield from (
                    (name, port)
                    for backend_namespace, name, port in backend_services(spec, namespace)
                    if backend_namespace == namespace
                )

    def _is_built_in(self, parent: dict[str, str], namespace: str) -> bool:
        """Return whether a route's parent belongs to the built-in gateway."""
        if parent.get("kind") == "ListenerSet":
            namespace = parent.get("namespace", namespace)
            parent = self._spec(gateway.LISTENER_SETS, namespace, parent).get("parentRef", {})
        name = self._spec(gateway.GATEWAYS, namespace, parent).get("gatewayClassName", "")
        gateway_class = self._spec(gateway.GATEWAY_CLASSES, "", {"name": name})
        return gateway_class.get("controllerName") == gateway.CONTROLLER_NAME

    def _spec(self, resource: str, namespace: str, reference: dict[str, str]) -> dict[str, Any]:
        namespace = reference.get("namespace", namespace)
        entry = self._view.get(resource, namespace, reference.get("name", ""))
        return content_of(entry.message).get("spec", {}) if entry else {}


def _pod_end(resource: str, message: UnknownObject) -> connectivity.ConnectionEnd:
    template = references.pod_of(resource, message)
    pod = core.Pod(metadata=template.metadata, spec=template.spec)
    pod.metadata.namespace, pod.metadata.name = message.metadata.namespace, message.metadata.name
    return connectivity.pod_end(pod, {})
