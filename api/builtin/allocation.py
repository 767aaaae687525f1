"""Declarations of the kinds that allocate shared capacity.

These are API Priority and Fairness (flowcontrol.apiserver.k8s.io) and Dynamic Resource Allocation
(resource.k8s.io).

`api.builtin` explains how to read a declaration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any

from holdfast.api.kinds.declaration import BuiltinKind, FieldSupport, KindRules
from holdfast.api.kinds.kind import AGE, NAME, Column, field_column
from holdfast.api.objects import rules

ORDER = 6
"""The position of these kinds in discovery documents. Lower numbers come first."""

_FLOWS, _FLOWS_MODULE = "flowcontrol.apiserver.k8s.io", "flowcontrol.v1.flowcontrol_pb2"
_DEVICES, _DEVICES_MODULE = "resource.k8s.io", "resource.v1.resource_pb2"
_QUEUING = "spec.limited.limitResponse.queuing"


def _dangling_condition_status(schema: Any, _now: float) -> str:
    return next(
        (
            condition.status
            for condition in schema.status.conditions
            if condition.type == "Dangling"
        ),
        "?",
    )


def _resource_claim_state(claim: Any, _now: float) -> str:
    states = {
        "deleted": claim.metadata.HasField("deletionTimestamp"),
        "allocated": claim.status.HasField("allocation"),
        "reserved": claim.status.reservedFor,
    }
    return ",".join(state for state, applies in states.items() if applies) or "pending"


_PRIORITY_LEVEL_CONFIGURATION_SUPPORT = FieldSupport(
    fields={
        "flowcontrol.v1.ExemptPriorityLevelConfiguration": "nominalConcurrencyShares",
        "flowcontrol.v1.LimitedPriorityLevelConfiguration": """
            borrowingLimitPercent limitResponse nominalConcurrencyShares""",
    },
)


_DEVICE_CLASS_SUPPORT = FieldSupport(
    fields={"resource.v1.DeviceClassSpec": "config selectors"},
)


_RESOURCE_CLAIM_SUPPORT = FieldSupport(
    fields={
        "resource.v1.ExactDeviceRequest": "allocationMode count deviceClassName selectors",
        "resource.v1.DeviceSubRequest": "allocationMode count deviceClassName name selectors",
        "resource.v1.ResourceClaimStatus": "allocation reservedFor",
        "resource.v1.DeviceRequestAllocationResult": "device driver pool request",
    },
)


_RESOURCE_SLICE_SUPPORT = FieldSupport(
    fields={
        "resource.v1.ResourceSliceSpec": """
            allNodes devices driver nodeName nodeSelector perDeviceNodeSelection pool""",
        "resource.v1.Device": "allNodes attributes capacity name nodeName nodeSelector",
        "resource.v1.DeviceAttribute": "bool int string version",
        "resource.v1.DeviceCapacity": "value",
    },
)


KINDS = (
    BuiltinKind(
        _FLOWS, "v1", "FlowSchema", "flowschemas", _FLOWS_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("PriorityLevel", "spec.priorityLevelConfiguration.name"),
            field_column("MatchingPrecedence", "spec.matchingPrecedence"),
            field_column("DistinguisherMethod", "spec.distinguisherMethod.type"),
            AGE,
            Column("MissingPL", "string", 0, _dangling_condition_status),
        ),
        rules=lambda: KindRules(rules.flow_schemas.default, rules.flow_schemas.validate),
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        _FLOWS, "v1", "PriorityLevelConfiguration", "prioritylevelconfigurations", _FLOWS_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("Type", "spec.type"),
            field_column("NominalConcurrencyShares", "spec.limited.nominalConcurrencyShares"),
            field_column("Queues", f"{_QUEUING}.queues"),
            field_column("HandSize", f"{_QUEUING}.handSize"),
            field_column("QueueLengthLimit", f"{_QUEUING}.queueLengthLimit"),
            AGE,
        ),
        rules=lambda: KindRules(rules.priority_levels.default, rules.priority_levels.validate),
        field_support=_PRIORITY_LEVEL_CONFIGURATION_SUPPORT,
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        _DEVICES, "v1", "DeviceClass", "deviceclasses", _DEVICES_MODULE,
        namespaced=False,
        validated_with_cel=True,
        field_support=_DEVICE_CLASS_SUPPORT,
        built=True,
    ),
    BuiltinKind(
        _DEVICES, "v1", "ResourceClaim", "resourceclaims", _DEVICES_MODULE,
        subresources=("status",),
        columns=(NAME, Column("State", "string", 0, _resource_claim_state), AGE),
        validated_with_cel=True,
        field_support=_RESOURCE_CLAIM_SUPPORT,
        read_role="view", write_role="edit",
        status_ignores_metadata=True,
        built=True,
    ),
    BuiltinKind(
        _DEVICES, "v1", "ResourceClaimTemplate", "resourceclaimtemplates", _DEVICES_MODULE,
        validated_with_cel=True,
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        _DEVICES, "v1", "ResourceSlice", "resourceslices", _DEVICES_MODULE,
        namespaced=False,
        columns=(
            NAME,
            field_column("Node", "spec.nodeName"),
            field_column("Driver", "spec.driver"),
            field_column("Pool", "spec.pool.name"),
            AGE,
        ),
        selectable={path: attrgetter(path) for path in ("spec.nodeName", "spec.driver")},
        validated_with_cel=True,
        field_support=_RESOURCE_SLICE_SUPPORT,
        built=True,
    ),
)  # fmt: skip
