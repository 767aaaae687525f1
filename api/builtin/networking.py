"""Declarations of the kinds in the networking, discovery and coordination groups.

In a declaration, the positional arguments are group, version, kind, plural, protobuf module and
short names. `built=True` means that Holdfast implements the kind; without it, the kind is known by
name only. `read_role` and `write_role` name the least privileged default ClusterRole with that
access. A `FieldSupport` lists the implemented fields and values of partly supported types. See
`api.kinds.declaration` for the rest.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.kinds.columns import cluster, services
from holdfast.api.kinds.declaration import (
    READ_VERBS,
    BuiltinKind,
    CacheIndexes,
    FieldSupport,
    KindRules,
)
from holdfast.api.kinds.indexes import LEASE_NAME, SERVICE, SERVICE_LABEL

ORDER = 3
"""The position of these kinds in discovery documents. Lower numbers come first."""

_GROUP = "networking.k8s.io"
_MODULE = "networking.v1.networking_pb2"


def _endpoint_slice_rules() -> KindRules:
    from holdfast.api.objects.rules import endpoints

    return KindRules(endpoints.default, endpoints.validate, endpoints.validate_update)


def _endpoint_slice_indexes() -> CacheIndexes:
    def owning_service(endpoint_slice: Any) -> str:
        name = endpoint_slice.metadata.labels.get(SERVICE_LABEL)
        return f"{endpoint_slice.metadata.namespace}/{name}" if name else ""

    return CacheIndexes({SERVICE: owning_service})


_ENDPOINT_SLICE_SUPPORT = FieldSupport(
    fields={
        "discovery.v1.EndpointSlice": "endpoints metadata ports",
        "discovery.v1.Endpoint": "addresses conditions hints hostname nodeName targetRef zone",
        "discovery.v1.EndpointPort": "appProtocol name port protocol",
    },
    values={
        "discovery.v1.EndpointSlice.addressType": ("IPv4", "IPv6"),
    },
)


def _lease_rules() -> KindRules:
    from holdfast.api.objects.rules import cluster as rules

    return KindRules(validate=rules.validate_lease)


def _lease_indexes() -> CacheIndexes:
    return CacheIndexes({LEASE_NAME: lambda lease: str(lease.metadata.name)})


_LEASE_SUPPORT = FieldSupport(
    fields={
        "coordination.v1.LeaseSpec": """
            acquireTime holderIdentity leaseDurationSeconds leaseTransitions renewTime"""
    },
)


def _network_policy_rules() -> KindRules:
    from holdfast.api.objects.rules import network_policies

    return KindRules(network_policies.default, network_policies.validate)


def _ip_address_rules() -> KindRules:
    from holdfast.api.objects.rules import addresses

    return KindRules(
        validate=addresses.validate_address,
        validate_update=addresses.validate_address_update,
        name_rule=addresses.address_name,
    )


def _service_cidr_rules() -> KindRules:
    from holdfast.api.objects.rules import addresses

    return KindRules(
        validate=addresses.validate_cidr, validate_update=addresses.validate_cidr_update
    )


KINDS = (
    BuiltinKind(
        "discovery.k8s.io", "v1", "EndpointSlice", "endpointslices", "discovery.v1.discovery_pb2",
        columns=services.ENDPOINT_SLICES,
        rules=_endpoint_slice_rules,
        field_support=_ENDPOINT_SLICE_SUPPORT,
        indexes=_endpoint_slice_indexes,
        read_role="view",
        node_verbs=READ_VERBS,
        built=True,
    ),
    BuiltinKind(
        "coordination.k8s.io", "v1", "Lease", "leases", "coordination.v1.coordination_pb2",
        columns=cluster.LEASES,
        rules=_lease_rules,
        field_support=_LEASE_SUPPORT,
        indexes=_lease_indexes,
        read_role="edit", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "NetworkPolicy", "networkpolicies", _MODULE, ("netpol",),
        columns=services.NETWORK_POLICIES,
        rules=_network_policy_rules,
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "IPAddress", "ipaddresses", _MODULE, ("ip",),
        namespaced=False,
        columns=services.ADDRESSES,
        rules=_ip_address_rules,
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "ServiceCIDR", "servicecidrs", _MODULE,
        namespaced=False,
        subresources=("status",),
        columns=services.CIDRS,
        rules=_service_cidr_rules,
        status_ignores_metadata=True,
        built=True,
    ),
)  # fmt: skip
