"""Maps each resource to the function that evaluates its readiness.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from holdfast.api.features.gateway import gateway
from holdfast.api.features.gateway.ingress.classes import INGRESSES
from holdfast.api.features.volumes import snapshots
from holdfast.api.objects import template_namespaces
from holdfast.api.objects.storage import claims
from holdfast.control.features.federation.placement import templates
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.generic import describe_deletion
from holdfast.control.planning.readiness import generic, pods, rollouts, traffic
from holdfast.control.planning.readiness.context import (
    READY,
    ROLLING,
    ObjectReadiness,
    ReadinessContext,
    failed,
    in_progress,
)

if TYPE_CHECKING:
    from holdfast.api.rpc.v1.resources_pb2 import WaitTarget
    from holdfast.control.cache import CacheEntry

_BY_RESOURCE: Mapping[str, Callable[[ReadinessContext, CacheEntry], ObjectReadiness]] = {
    **dict.fromkeys((*ROLLING, workloads.SETS, "replicationcontrollers"), rollouts.evaluate),
    workloads.JOBS: rollouts.evaluate_job,
    **dict.fromkeys(("configmaps", "secrets"), rollouts.evaluate_configuration),
    "pods": pods.evaluate,
    claims.CLAIMS: pods.evaluate_claim,
    snapshots.SNAPSHOTS: pods.evaluate_snapshot,
    "services": traffic.evaluate_service,
    INGRESSES: traffic.evaluate_ingress,
    **dict.fromkeys((gateway.GATEWAYS, gateway.LISTENER_SETS), traffic.evaluate_gateway),
    **dict.fromkeys(
        (gateway.HTTP_ROUTES, gateway.GRPC_ROUTES, gateway.TLS_ROUTES), traffic.evaluate_route
    ),
}


def evaluate(context: ReadinessContext, target: WaitTarget) -> ObjectReadiness:
    """Return the state of an object that the caller may read."""
    entry = context.caller.cluster.get(target.resource, target.namespace, target.name)
    if entry is None or target.uid not in ("", entry.message.metadata.uid):
        return READY if target.deleted else failed("it does not exist any more")
    if deletion := describe_deletion(context.caller, entry):
        return in_progress(deletion) if target.deleted else failed(deletion)
    if target.deleted:
        return in_progress("it has not been deleted")
    if template_namespaces.is_template(context.caller.cluster, *entry.key):
        return templates.evaluate(context, entry)
    return _BY_RESOURCE.get(target.resource, generic.evaluate)(context, entry)
