"""The state metrics of multi-cluster Services."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api.crd.objects import content_of
from holdfast.api.features.federation import multicluster
from holdfast.control.monitoring.state.samples import Samples, StateFamily, StateKind, label

if TYPE_CHECKING:
    from holdfast.api.multicluster.v1.multicluster_pb2 import ExportedService


def _ready_endpoints(exported: ExportedService) -> Samples:
    ready = (endpoint.conditions.ready for item in exported.slices for endpoint in item.endpoints)
    return ((label("source_cluster", exported.cluster), sum(ready)),)


def _problems(message: Any) -> Samples:
    return (("", len(multicluster.problems(content_of(message)))),)


_PROBLEMS = StateFamily("problems", "The problems that the conditions report.", _problems)

KINDS = (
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
