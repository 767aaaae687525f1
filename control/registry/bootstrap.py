"""Creates the objects that every cluster has.

These are the system namespaces and PriorityClasses, the "kubernetes" Service and ServiceCIDR, the
default RBAC roles and bindings, and a default StorageClass.

A control node runs this each time it becomes the leader. Existing objects are left alone, except
that default roles get back missing rules. The StorageClass and the ServiceCIDR are created only
once in a cluster's life, so that you can delete or change them. A cluster that was created by a
Holdfast release without them gets them once after its upgrade. During a term, the feature
`builtin_objects` brings back what is deleted.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import structlog

from holdfast.api import release
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import for_controller
from holdfast.api.kinds.columns.storage import DEFAULT_CLASS
from holdfast.api.meta.v1 import meta_pb2
from holdfast.api.networking.v1 import networking_pb2
from holdfast.api.objects import gateway_settings
from holdfast.api.objects.rbac_subjects import BINDINGS, CLUSTER_BINDINGS, CLUSTER_ROLES, ROLES
from holdfast.api.objects.rules.addresses import CIDRS
from holdfast.api.objects.rules.classes import SYSTEM_CLASSES
from holdfast.api.objects.storage import claims
from holdfast.api.scheduling.v1 import scheduling_pb2
from holdfast.api.storage.v1 import storage_pb2
from holdfast.control.access.rbac import defaults
from holdfast.control.access.rbac.reconciliation import needs_recreation, reconcile_default
from holdfast.control.registry.addresses import cidrs
from holdfast.control.registry.addresses.ranges import AddressRanges
from holdfast.control.registry.addresses.services import DNS_OWNER
from holdfast.control.registry.intents import Intent, IntentVerb
from holdfast.control.registry.registry import Registry
from holdfast.control.registry.strategies.classes import PRIORITIES
from holdfast.control.registry.strategies.namespaces import PROTECTED
from holdfast.system.network import ip_families

IDENTITY = for_controller("bootstrap")
STORAGE_CLASS = claims.DEFAULT_CLASS
"""The default StorageClass's name.

Clusters made by kind, minikube and GKE have a class of this name, so manifests written for them
work here too.
"""
API_PORT = 443
API_TARGET_PORT = 6443
_TRANSIENT = (Reason.NOT_LEADER, Reason.UNAVAILABLE, Reason.UNKNOWN_OUTCOME)


async def bootstrap(registry: Registry) -> None:
    """Create the missing objects. Raises ApiError if the cluster cannot start without a write."""
    namespaces = [_namespace(name) for name in PROTECTED]
    namespaces[PROTECTED.index("kube-system")].metadata.annotations.update(gateway_settings.INITIAL)
    intents = [
        Intent(IntentVerb.CREATE, "namespaces", "", item.metadata.name, item) for item in namespaces
    ]
    intents += _priorities_and_service(registry.ranges)
    # If none of these objects exists, the cluster is new. It has no nodes of an older release, so
    # it starts at the newest storage format.
    if not any(map(registry.has, intents)):
        await registry.raise_format(release.KNOWN)
        await registry.record_families()
    else:
        _check_families(registry)
    missing = [intent for intent in intents if not registry.has(intent)]
    is_new = len(missing) == len(intents)
    for writes in (missing, list(_rbac_intents(registry))):
        for result in await registry.commit(writes, IDENTITY):
            if not isinstance(result, ApiError):
                continue
            if is_new or result.reason in _TRANSIENT:
                raise result
            # Without a leader, nobody could remove the policy or the finalizer that is in the way.
            structlog.get_logger().warning("a built-in object was not written", why=result.message)
    await registry.create_once(storage_class_creation(is_default=True), IDENTITY)
    await registry.create_once(_cidr_creation(registry.ranges), IDENTITY)
    if registry.ranges.dns_ip:
        await registry.reserve_service_ip(registry.ranges.dns_ip, DNS_OWNER)


def required_objects(ranges: AddressRanges) -> list[Intent]:
    """Return the creations of the objects that can be deleted, but that every cluster needs."""
    intents = (*_priorities_and_service(ranges), *_rbac_creations(), _cidr_creation(ranges))
    return [intent._replace(caller=IDENTITY) for intent in intents]


def _priorities_and_service(ranges: AddressRanges) -> Iterator[Intent]:
    for name, (value, description) in SYSTEM_CLASSES.items():
        priority = scheduling_pb2.PriorityClass(
            metadata=meta_pb2.ObjectMeta(name=name), value=value, description=description
        )
        yield Intent(IntentVerb.CREATE, PRIORITIES, "", name, priority)
    service = _api_service(ranges.first_service_ip)
    yield Intent(IntentVerb.CREATE, "services", "default", "kubernetes", service)


def _cidr_creation(ranges: AddressRanges) -> Intent:
    cidr = networking_pb2.ServiceCIDR()
    cidr.spec.cidrs.extend(map(str, ranges.service_ranges))
    return Intent(IntentVerb.CREATE, CIDRS, "", cidrs.DEFAULT_NAME, cidr)


def _check_families(registry: Registry) -> None:
    """Raise ApiError if the cluster was created with other IP families than are configured.

    The families cannot change, because running pods cannot get another address, and a control node
    that still has the old flags could become the leader.
    """
    configured, stored = registry.ranges.families, registry.recorded_families()
    if stored != configured:
        message = (
            f"this cluster has the IP families {ip_families.join(stored)}, which cannot change to "
            f"{ip_families.join(configured)}: restore its --pod-cidr and --service-cidr"
        )
        raise ApiError(Reason.BAD_REQUEST, message)


def _rbac_creations() -> Iterator[Intent]:
    expected: list[tuple[str, Any]] = [(CLUSTER_ROLES, role) for role in defaults.cluster_roles()]
    expected += [(CLUSTER_BINDINGS, binding) for binding in defaults.cluster_bindings()]
    expected += [(ROLES, role) for role in defaults.roles()]
    expected += [(BINDINGS, binding) for binding in defaults.bindings()]
    for resource, wanted in expected:
        namespace, name = wanted.metadata.namespace, wanted.metadata.name
        yield Intent(IntentVerb.CREATE, resource, namespace, name, wanted)


def _rbac_intents(registry: Registry) -> Iterator[Intent]:
    """Yield the writes that reconcile the default roles and bindings."""
    for create in _rbac_creations():
        entry = registry.find(create)
        if entry is None:
            yield create
        elif needs_recreation(entry.message, create.message):
            yield Intent(IntentVerb.DELETE, *entry.key)
            yield create
        elif (new := reconcile_default(entry.message, create.message)) is not None:
            yield Intent(IntentVerb.UPDATE, *entry.key, new)


def _namespace(name: str) -> core_pb2.Namespace:
    namespace = core_pb2.Namespace()
    namespace.metadata.name = name
    namespace.metadata.labels["kubernetes.io/metadata.name"] = name
    return namespace


def storage_class_creation(*, is_default: bool) -> Intent:
    """Return the creation of the StorageClass that uses the built-in provisioner."""
    storage_class = storage_pb2.StorageClass()
    storage_class.metadata.name = STORAGE_CLASS
    if is_default:
        storage_class.metadata.annotations[DEFAULT_CLASS] = "true"
    storage_class.provisioner, storage_class.volumeBindingMode = claims.LOCAL, claims.WAIT
    storage_class.allowVolumeExpansion = True
    return Intent(IntentVerb.CREATE, claims.CLASSES, "", STORAGE_CLASS, storage_class)


def _api_service(address: str) -> core_pb2.Service:
    """Return the "kubernetes" Service, which has the first Service IP and no selector."""
    service = core_pb2.Service()
    service.metadata.name = "kubernetes"
    labels = service.metadata.labels
    labels["component"], labels["provider"] = "apiserver", "kubernetes"
    service.spec.clusterIP = address
    port = service.spec.ports.add(name="https", protocol="TCP", port=API_PORT)
    port.targetPort.type = 0
    port.targetPort.intVal = API_TARGET_PORT
    return service
