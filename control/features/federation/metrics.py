"""The state metrics of a federation's members, multi-cluster Services and Placements."""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.crd.objects import content_of
from holdfast.api.features.federation import federation, multicluster, placements
from holdfast.api.objects import conditions
from holdfast.control.monitoring.state.samples import Samples, StateFamily, StateKind, label

if TYPE_CHECKING:
    from holdfast.api.meta.v1.custom_pb2 import CustomObject
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService
    from holdfast.api.placements.v1.placements_pb2 import Placement

MEMBERS = StateKind(
    federation.RESOURCE,
    "holdfast_federationmember",
    "member",
    (
        StateFamily(
            "healthy",
            "Whether this cluster can work with the member.",
            lambda member: (("", int(federation.trouble_of(member) is None)),),
        ),
        StateFamily(
            "coordinator",
            "Whether this cluster follows the member as the coordinator.",
            lambda member: (("", int(member.status.coordinator)),),
        ),
    ),
)


def _ready_endpoints(exported: ExportedService) -> Samples:
    ready = (endpoint.conditions.ready for item in exported.slices for endpoint in item.endpoints)
    return ((label("source_cluster", exported.cluster), sum(ready)),)


def _problems(message: CustomObject) -> Samples:
    return (("", len(multicluster.problems(content_of(message)))),)


_PROBLEMS = StateFamily("problems", "The problems that the conditions report.", _problems)

SERVICES = (
    StateKind(
        multicluster.EXPORTED_SERVICES,
        "holdfast_exportedservice",
        "exportedservice",
        (
            StateFamily(
                "ready_endpoints",
                "The ready endpoints that a member last published for a Service.",
                _ready_endpoints,
            ),
        ),
    ),
    StateKind(multicluster.EXPORTS, "holdfast_serviceexport", "service", (_PROBLEMS,)),
    StateKind(multicluster.IMPORTS, "holdfast_serviceimport", "service", (_PROBLEMS,)),
)


def _stalled(placement: Placement) -> Samples:
    return (("", int(conditions.is_true(placement.status.conditions, placements.STALLED))),)


def _by_cluster(name: str, text: str, field: str) -> StateFamily:
    def samples(placement: Placement) -> Samples:
        for cluster in placement.status.clusters:
            yield label("member", cluster.name), getattr(cluster, field)

    return StateFamily(name, text, samples)


PLACEMENTS = StateKind(
    placements.RESOURCE,
    "holdfast_placement",
    "placement",
    (
        StateFamily("stalled", "Whether an object of the Placement has failed.", _stalled),
        _by_cluster("objects", "The objects that belong in a member.", "objects"),
        _by_cluster("objects_ready", "The objects that are current and ready.", "readyObjects"),
        _by_cluster("replicas", "The pods that the workloads ask for in a member.", "replicas"),
        _by_cluster("replicas_available", "The available pods in a member.", "availableReplicas"),
    ),
)


def register(kinds: list[StateKind]) -> None:
    """Add the kinds to /metrics/state."""
    kinds += [MEMBERS, *SERVICES, PLACEMENTS]
