"""Declarations of the kinds in the networking, discovery and coordination groups.

`api.builtin` explains how to read a declaration.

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
from holdfast.api.objects import rules

ORDER = 3
"""The position of these kinds in discovery documents. Lower numbers come first."""

_GROUP = "networking.k8s.io"
_MODULE = "networking.v1.networking_pb2"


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


def _lease_indexes() -> CacheIndexes:
    return CacheIndexes({LEASE_NAME: lambda lease: str(lease.metadata.name)})


_LEASE_SUPPORT = FieldSupport(
    fields={
        "coordination.v1.LeaseSpec": """
            acquireTime holderIdentity leaseDurationSeconds leaseTransitions renewTime"""
    },
)


KINDS = (
    BuiltinKind(
        "discovery.k8s.io", "v1", "EndpointSlice", "endpointslices", "discovery.v1.discovery_pb2",
        columns=services.ENDPOINT_SLICES,
        rules=lambda: KindRules(
            rules.endpoints.default, rules.endpoints.validate, rules.endpoints.validate_update
        ),
        field_support=_ENDPOINT_SLICE_SUPPORT,
        indexes=_endpoint_slice_indexes,
        read_role="view",
        node_verbs=READ_VERBS,
        built=True,
    ),
    BuiltinKind(
        "coordination.k8s.io", "v1", "Lease", "leases", "coordination.v1.coordination_pb2",
        columns=cluster.LEASES,
        rules=lambda: KindRules(validate=rules.cluster.validate_lease),
        field_support=_LEASE_SUPPORT,
        indexes=_lease_indexes,
        read_role="edit", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "NetworkPolicy", "networkpolicies", _MODULE, ("netpol",),
        columns=services.NETWORK_POLICIES,
        rules=lambda: KindRules(rules.network_policies.default, rules.network_policies.validate),
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "IPAddress", "ipaddresses", _MODULE, ("ip",),
        namespaced=False,
        columns=services.ADDRESSES,
        rules=lambda: KindRules(
            validate=rules.addresses.validate_address,
            validate_update=rules.addresses.validate_address_update,
            name_rule=rules.addresses.address_name,
        ),
        built=True,
    ),
    BuiltinKind(
        _GROUP, "v1", "ServiceCIDR", "servicecidrs", _MODULE,
        namespaced=False,
        subresources=("status",),
        columns=services.CIDRS,
        rules=lambda: KindRules(
            validate=rules.addresses.validate_cidr,
            validate_update=rules.addresses.validate_cidr_update,
        ),
        status_ignores_metadata=True,
        built=True,
    ),
)  # fmt: skip
