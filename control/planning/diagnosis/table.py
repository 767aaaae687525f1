"""Maps each kind to its diagnosis functions. Unlisted kinds get the generic diagnosis.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.federation import placements
from holdfast.api.features.federation.multicluster import EXPORTS, IMPORTS
from holdfast.api.features.gateway import gateway
from holdfast.api.features.objectives import slo
from holdfast.api.features.volumes.snapshots import SNAPSHOTS
from holdfast.api.objects import eviction, network_policy, template_namespaces
from holdfast.api.objects.storage import claims
from holdfast.control.cache.indexes import OWNER
from holdfast.control.features.backups import health as backups
from holdfast.control.features.backups.standby import health as standbys
from holdfast.control.features.federation import health as federation
from holdfast.control.features.federation.multicluster import health as multicluster
from holdfast.control.features.federation.placement import health as placement_diagnosis
from holdfast.control.features.federation.routes import health as peer_nodes
from holdfast.control.features.gateway.controllers.gateway_api.objects import ROUTES
from holdfast.control.features.gateway.health import gateway_api, ingresses
from holdfast.control.features.networkpolicy import health as network_policies
from holdfast.control.features.objectives import health as objectives
from holdfast.control.features.operations import health as operations
from holdfast.control.features.volumes.moves import health as volume_moves
from holdfast.control.features.volumes.snapshots import health as snapshots
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import (
    autoscalers,
    deletions,
    generic,
    nodes,
    owners,
    policies,
    services,
    storage,
)
from holdfast.control.planning.diagnosis.context import Diagnosis, DiagnosisContext

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

PodFinder = Callable[[DiagnosisContext, "CacheEntry"], Iterable["CacheEntry | None"]]
"""Yields the pods whose problems are also an object's problems.

A search through many pods yields None for each one that it skips, so that the caller can let other
work run in between.
"""
Diagnoser = Callable[[DiagnosisContext, "CacheEntry", Sequence["CacheEntry"]], Diagnosis]
"""Examines an object, given the pods that its PodFinder found."""


def _controlled_pods(context: DiagnosisContext, entry: CacheEntry) -> Iterable[CacheEntry]:
    pods = context.by_index("pods", OWNER, entry.message.metadata.uid)
    return (pod for pod in pods if pod.message.status.phase != "Succeeded")


class Examination(NamedTuple):
    """The functions that examine one kind."""

    diagnose: Diagnoser = generic.diagnose
    pods: PodFinder = _controlled_pods
    configuration: Diagnoser | None = None
    """Finds the mistakes that are visible before anything runs, which `holdfast plan` reports."""


_BY_RESOURCE: Mapping[str, Examination] = {
    **dict.fromkeys(workloads.OWNERS, Examination(owners.diagnose_workload, owners.owned_pods)),
    workloads.CRON_JOBS: Examination(owners.cron_job),
    "services": Examination(
        services.service, services.selected_pods, services.diagnose_configuration
    ),
    "ingresses.networking.k8s.io": Examination(ingresses.diagnose),
    gateway.GATEWAYS: Examination(gateway_api.diagnose_gateway),
    **dict.fromkeys(ROUTES, Examination(gateway_api.diagnose_route)),
    EXPORTS: Examination(
        multicluster.diagnose_export, configuration=multicluster.diagnose_configuration
    ),
    IMPORTS: Examination(multicluster.diagnose_import),
    network_policy.RESOURCE: Examination(
        network_policies.diagnose,
        network_policies.selected_pods,
        network_policies.diagnose_configuration,
    ),
    claims.CLAIMS: Examination(storage.claim, storage.waiting_pods, storage.diagnose_configuration),
    SNAPSHOTS: Examination(snapshots.diagnose),
    claims.VOLUMES: Examination(storage.volume),
    "volumemoves.holdfast.dev": Examination(volume_moves.diagnose),
    "horizontalpodautoscalers.autoscaling": Examination(
        autoscalers.diagnose_autoscaler, configuration=autoscalers.diagnose_configuration
    ),
    slo.RESOURCE: Examination(objectives.diagnose, configuration=objectives.diagnose_configuration),
    deletions.NAMESPACES: Examination(deletions.diagnose_namespace),
    "nodes": Examination(nodes.node, nodes.stranded_pods),
    "peernodes.holdfast.dev": Examination(peer_nodes.diagnose),
    eviction.RESOURCE: Examination(policies.disruption_budget, policies.covered_pods),
    "operations.holdfast.dev": Examination(operations.diagnose),
    "federationmembers.holdfast.dev": Examination(federation.diagnose),
    "backuprepositories.holdfast.dev": Examination(backups.diagnose_repository),
    "backupschedules.holdfast.dev": Examination(
        backups.diagnose_schedule, configuration=backups.diagnose_configuration
    ),
    "backups.holdfast.dev": Examination(
        backups.diagnose_backup, configuration=backups.diagnose_configuration
    ),
    placements.RESOURCE: Examination(placement_diagnosis.diagnose),
    "standbys.holdfast.dev": Examination(standbys.diagnose),
    "resourcequotas": Examination(policies.diagnose_quota),
    "certificatesigningrequests.certificates.k8s.io": Examination(policies.certificate_request),
}


def examination_of(context: DiagnosisContext, entry: CacheEntry) -> Examination:
    """Return the functions that examine an object other than a pod, which may be a template."""
    if template_namespaces.is_template(context.cluster, *entry.key):
        return Examination(placement_diagnosis.diagnose_template)
    return examination_for(entry.key.resource)


def examination_for(resource: str) -> Examination:
    """Return the functions that examine a resource other than pods."""
    return _BY_RESOURCE.get(resource, Examination())
