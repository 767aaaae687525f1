"""Builds the table of health rules from those of the core kinds and of the features.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from functools import cache, partial
from typing import TYPE_CHECKING

from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.feature_table import register_features
from holdfast.api.objects import eviction, fault_events
from holdfast.api.objects.rules.apiservices import RESOURCE as API_SERVICES
from holdfast.api.objects.storage import claims
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import (
    admission,
    autoscalers,
    controllers,
    database,
    deletions,
    generic,
    nodes,
    owners,
    pods,
    policies,
    services,
    signals,
    storage,
)
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.rules import Examination, HealthRules, ProblemRank
from holdfast.control.planning.workloads import ROLLING

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


@cache
def health_rules() -> HealthRules:
    """Return the rules of all kinds."""
    rules = HealthRules()
    add = partial(rules.add, condition=None)
    add("nodes", nodes.node, pods=nodes.stranded_pods, rank=ProblemRank.NODE)
    add(
        claims.CLAIMS,
        storage.diagnose_claim,
        pods=storage.waiting_pods,
        configuration=storage.diagnose_configuration,
        rank=ProblemRank.CLAIM,
    )
    for resource in (*ROLLING, workloads.SETS, "replicationcontrollers"):
        add(resource, owners.diagnose_replicated, pods=owners.owned_pods)
    add(workloads.JOBS, owners.diagnose_job, pods=owners.owned_pods)
    add(workloads.CRON_JOBS, owners.cron_job)
    add("pods", pods.diagnose, rank=None)  # They are listed as their workloads.
    add(
        "services",
        services.diagnose,
        pods=services.selected_pods,
        configuration=services.diagnose_configuration,
        rank=ProblemRank.TRAFFIC,
    )
    add(claims.VOLUMES, storage.volume)
    rules.add(
        autoscalers.AUTOSCALERS,
        autoscalers.diagnose_autoscaler,
        configuration=autoscalers.diagnose_configuration,
        rank=ProblemRank.OBJECTIVE,
    )

    unlisted = partial(rules.add, rank=None)
    unlisted(deletions.NAMESPACES, deletions.diagnose_namespace)
    unlisted(eviction.RESOURCE, policies.disruption_budget, pods=policies.covered_pods)
    unlisted("resourcequotas", policies.diagnose_quota)
    unlisted("certificatesigningrequests.certificates.k8s.io", policies.certificate_request)
    unlisted(CRD_RESOURCE, generic.diagnose_definition, condition="Established")
    rules.extend([CRD_RESOURCE], admission.add_conversion)

    rules.add(API_SERVICES, admission.diagnose_api_service, condition="Available")
    for resource in admission.CONFIGURATIONS:
        add(resource, admission.diagnose_webhooks, rank=ProblemRank.NODE)
    for resource in admission.BINDINGS:
        add(resource, admission.diagnose_binding, rank=ProblemRank.NODE)

    rules.cluster_rules += (database.diagnose, controllers.diagnose, admission.diagnose_conversions)
    rules.events[fault_events.VOLUME_FULL] = signals.read_full_volume
    rules.events[fault_events.VOLUME_REPLACED] = signals.read_replaced_volume
    rules.events.update(dict.fromkeys(signals.GREED_HINTS, signals.read_greed))
    register_features("control", "health", rules)
    rules.scalers.append(autoscalers.scalers_of)
    return rules


def examination_of(context: DiagnosisContext, entry: CacheEntry) -> Examination:
    """Return the functions that examine an object."""
    rule = health_rules().override_of(context, entry)
    return Examination(rule) if rule else examination_for(entry.key.resource)


def examination_for(resource: str) -> Examination:
    """Return the functions that examine a resource, with the additions to its rule."""
    rules = health_rules()
    return rules.by_resource.get(resource, Examination())._replace(diagnose=rules.examine)
