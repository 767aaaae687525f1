"""Adapters for the earlier signatures of functions that still exist.

`renamed.toml` lists them under [overloads]. Each takes the current function, followed by the
released parameters, and receives every call that fits those. If a current call can fit them too,
the adapter returns NotImplemented for it. Current calls also load this module, so each adapter
imports what it needs.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.netproxy.dns.records import DnsRecord, ServiceNames
    from holdfast.netproxy.dns.zone import Key, ZoneLookup

_Current = Callable[..., Any]
_LATER_COMPONENTS = ("policies", "routing", "traffic", "kubelet_access", "federation")
_NO_CRDS = SimpleNamespace(get=lambda *_: None, list=lambda *_: (), by_index=lambda *_: ())
"""Release 0.1.0 had only built-in kinds."""


def service_dependencies(
    current: _Current,
    self: Any,
    engine: Any,
    cache: Any,
    verbs: Any,
    registry: Any,
    sessions: Any,
    streams: Any,
    authority: Any,
    tokens: Any,
    revocations: Any,
    planner: Any,
    authenticate: Any,
    group: Any,
    require: Any = None,
    peers: bool = True,
    encryption: Any = None,
) -> None:
    """Initialize the dependencies with None for each component that release 0.2.0 lacked."""
    from holdfast.control.cache.hub import WatchHub
    from holdfast.control.verbs.verbs import always_leader

    if isinstance(verbs, WatchHub):  # Release 0.1.0 passed as many arguments, but other ones.
        raise TypeError("the third argument must be the API verbs, not the watch hub")
    current(
        self,
        engine,
        cache,
        verbs,
        registry,
        sessions,
        streams=streams,
        ca=authority,
        tokens=tokens,
        revocations=revocations,
        planner=planner,
        authenticate=authenticate,
        group=group,
        require=require or always_leader,
        peers=peers,
        encryption=encryption,
        **dict.fromkeys(_LATER_COMPONENTS),
    )


def planner(
    current: _Current,
    self: Any,
    cache: Any,
    dependencies: Any = None,
    tolerations: Any = None,
    routing: Any = None,
    traffic: Any = None,
    *,
    means: Any = None,
) -> None:
    """Initialize a planner that explains connections and URLs without a control node."""
    from holdfast.control.controllers.tainteviction import DEFAULTS
    from holdfast.control.features.gateway import setup as gateway
    from holdfast.control.features.networkpolicy import setup as networkpolicy

    dependencies = dependencies or means
    current(self, cache, dependencies, tolerations or DEFAULTS)
    networkpolicy.extend_planner(self, dependencies.ranges.dns_ip)
    gateway.extend_planner(self, routing, traffic)


class _ExplicitRecords:
    """A zone's `find` method, extended by records that the caller supplied. It scans them all."""

    def __init__(self, find: Callable[[str], ZoneLookup]) -> None:
        self._find = find
        self.by_service: dict[Key, Mapping[str, Sequence[DnsRecord]]] = {}

    def __call__(self, name: str) -> ZoneLookup:
        lookup, tables = self._find(name), self.by_service.values()
        if not any(f".{owner}".endswith(f".{name}") for names in tables for owner in names):
            return lookup
        records = [*lookup.records, *(item for names in tables for item in names.get(name, ()))]
        return replace(lookup, exists=True, records=tuple(dict.fromkeys(records)))


def put_names(
    _current: _Current,
    self: Any,
    service: Key,
    names: ServiceNames | Mapping[str, Sequence[DnsRecord]] | None,
) -> None:
    """Replace a Service's names with the result of `names_of`, or with records by their name."""
    if not isinstance(self.find, _ExplicitRecords):
        self.find = _ExplicitRecords(self.find)
    derived = None if isinstance(names, Mapping) else names
    explicit = dict(names) if isinstance(names, Mapping) else {}
    old_derived = self._services.pop(service, None)
    old_explicit = self.find.by_service.pop(service, {})
    if derived:
        self._services[service] = derived
    if explicit:
        self.find.by_service[service] = explicit
    self._index(service, old_derived, derived)
    self.version += (old_derived, old_explicit) != (derived, explicit)


async def stop_pods(current: _Current, settings: Any) -> None:
    """Stop the pods of every node that has a containerd socket."""
    nodes = () if settings.hollow else settings.node_names
    await current(settings, [node for node in nodes if settings.containerd_socket(node).exists()])


def delete_flags(
    current: _Current,
    self: Any,
    grace_s: int | None,
    cascade: str,
    dry_run: str,
    ignore_not_found: bool,
    names_only: bool,
    wait: bool,
    timeout_s: float,
) -> None:
    """Initialize the flags of `holdfast delete` from a grace period and a cascade mode."""
    from holdfast.api.bulk.deletions import BulkDeleteOptions

    options = BulkDeleteOptions(grace_s, cascade.capitalize())
    current(self, options, dry_run, ignore_not_found, names_only, wait, timeout_s)


def resolve_kind(_current: _Current, resource: str) -> Any:
    """Return the built-in kind of a resource."""
    from holdfast.api import kinds

    return kinds.require_stored(kinds.by_resource(resource))


def scale_of(current: _Current, message: Any) -> Any:
    """Return the Scale of a built-in workload. Only a custom resource needs its kind."""
    return current(None, message)


def serialize_entry(current: _Current, entry: Any, subresource: str) -> Any:
    """Serialize a built-in object or its Scale."""
    return current(None, entry, subresource)


def request_intent(current: _Current, request: Any) -> Any:
    """Return the intent of a request to create or update a built-in object."""
    return current(request, _NO_CRDS)


def delete_intent(current: _Current, resource: str, namespace: str, name: str, options: Any) -> Any:
    """Return the intent to delete a built-in object."""
    return current(resource, namespace, name, options, _NO_CRDS)


def batch_intent(current: _Current, write: Any) -> Any:
    """Return the intent of a batch's write to a built-in object."""
    return current(write, _NO_CRDS)


def request_selection(current: _Current, self: Any, request: Any) -> None:
    """Initialize a selection of built-in objects."""
    current(self, request, _NO_CRDS)


def node_health(
    current: _Current, self: Any, trouble: str = "", disk_trouble: object = None, since: Any = None
) -> Any:
    """Initialize a node's health from a message about its disk, instead of a table of problems."""
    if not isinstance(disk_trouble, str):
        return NotImplemented
    return current(self, trouble, _problems(disk_trouble), since or {})


def observe_health(
    current: _Current, self: Any, trouble: str, disk_trouble: object, now: float
) -> Any:
    """Return a node's updated health, given a message about its disk."""
    if not isinstance(disk_trouble, str):
        return NotImplemented
    return current(self, trouble, _problems(disk_trouble), now)


def _problems(disk_trouble: str) -> dict[str, str]:
    return {"DiskPressure": disk_trouble} if disk_trouble else {}


def pod_uids(current: _Current, tools: Any) -> Any:
    """Return the UIDs of the pods that have files on the node."""
    return current(tools, ())


def runs_again(_current: _Current, policy: str, exit_code: int, *, init: bool) -> bool:
    """Return whether a container without restart rules restarts under a pod's restart policy."""
    return policy != "Never" and (exit_code != 0 or not (init or policy == "OnFailure"))


def config_map_files(
    current: _Current, source: core.ConfigMapVolumeSource, found: core.ConfigMap | None
) -> Any:
    """Return the files of a ConfigMap volume, with the volume's default mode."""
    return current(source, found, _default_mode(source))


def secret_files(
    current: _Current, source: core.SecretVolumeSource, found: core.Secret | None
) -> Any:
    """Return the files of a Secret volume, with the volume's default mode."""
    return current(source.secretName, source, found, _default_mode(source))


def _default_mode(source: core.ConfigMapVolumeSource | core.SecretVolumeSource) -> int:
    return source.defaultMode if source.HasField("defaultMode") else 0o644
