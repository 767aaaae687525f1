"""The kinds that share out a control node's seats (flowcontrol) and devices (resource).

Pure module.
"""

from __future__ import annotations

from operator import attrgetter
from typing import Any

from holdfast.api.kinds.kind import AGE, NAME, Column, Kind, field_column

_FLOWS, _FLOWS_MODULE = "flowcontrol.apiserver.k8s.io", "flowcontrol.v1.flowcontrol_pb2"
_DEVICES, _DEVICES_MODULE = "resource.k8s.io", "resource.v1.resource_pb2"
_QUEUING = "spec.limited.limitResponse.queuing"


def _dangling(schema: Any, _now: float) -> str:
    return next((each.status for each in schema.status.conditions if each.type == "Dangling"), "?")


def _state(claim: Any, _now: float) -> str:
    states = {
        "deleted": claim.metadata.HasField("deletionTimestamp"),
        "allocated": claim.status.HasField("allocation"),
        "reserved": claim.status.reservedFor,
    }
    return ",".join(state for state, holds in states.items() if holds) or "pending"


KINDS = (
    Kind(
        _FLOWS, "v1", "FlowSchema", "flowschemas", _FLOWS_MODULE,
        namespaced=False,
        subresources=("status",),
        columns=(
            NAME,
            field_column("PriorityLevel", "spec.priorityLevelConfiguration.name"),
            field_column("MatchingPrecedence", "spec.matchingPrecedence"),
            field_column("DistinguisherMethod", "spec.distinguisherMethod.type"),
            AGE,
            Column("MissingPL", "string", 0, _dangling),
        ),
        built=True,
    ),
    Kind(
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
        built=True,
    ),
    Kind(
        _DEVICES, "v1", "DeviceClass", "deviceclasses", _DEVICES_MODULE,
        namespaced=False,
        built=True,
    ),
    Kind(
        _DEVICES, "v1", "ResourceClaim", "resourceclaims", _DEVICES_MODULE,
        subresources=("status",),
        columns=(NAME, Column("State", "string", 0, _state), AGE),
        built=True,
    ),
    Kind(
        _DEVICES, "v1", "ResourceClaimTemplate", "resourceclaimtemplates", _DEVICES_MODULE,
        built=True,
    ),
    Kind(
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
        built=True,
    ),
)  # fmt: skip
