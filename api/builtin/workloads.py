"""Declarations of the kinds that run, scale and protect pods.

The API groups are apps, batch, autoscaling, policy and scheduling.k8s.io.

`api.builtin` explains how to read a declaration.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.kinds.columns import cluster, hpa, workloads
from holdfast.api.kinds.declaration import (
    BuiltinKind,
    CacheIndexes,
    FieldSupport,
    KindRules,
    VersionConversion,
)
from holdfast.api.kinds.indexes import CSI_SIDECARS
from holdfast.api.objects import rules
from holdfast.api.values import names

ORDER = 2
"""The position of these kinds in discovery documents. Lower numbers come first."""

_APPS = "apps.v1.apps_pb2"
_BATCH = "batch.v1.batch_pb2"


def _workload_indexes() -> CacheIndexes:
    from holdfast.api.objects.storage import sidecars

    def has_csi_sidecars(workload: Any) -> str:
        return "yes" if sidecars.has_helpers(workload.spec.template.spec) else ""

    return CacheIndexes({CSI_SIDECARS: has_csi_sidecars}, _dependency_indexes().multi)


def _dependency_indexes() -> CacheIndexes:
    from holdfast.api.objects import dependencies

    return CacheIndexes(multi={dependencies.INDEX: dependencies.index_values})


def _hpa_v1_conversion() -> VersionConversion:
    """Return the conversion between autoscaling/v2, which is stored, and autoscaling/v1."""
    from holdfast.api.codec.conversion import autoscaling

    return VersionConversion(autoscaling.stored, autoscaling.shown)


def _stateful_set_data(stateful_set: Any) -> str:
    spec = stateful_set.spec
    policy = spec.persistentVolumeClaimRetentionPolicy
    owns_claims = spec.volumeClaimTemplates and policy.whenDeleted == "Delete"
    return "deleting it would delete its claims, which may hold data" if owns_claims else ""


_POD_GROUP_SUPPORT = FieldSupport(
    fields={"scheduling.v1alpha2.PodGroupSpec": "podGroupTemplateRef schedulingPolicy"},
)


KINDS = (
    BuiltinKind(
        "apps", "v1", "Deployment", "deployments", _APPS, ("deploy",),
        categories=("all",),
        subresources=("scale", "status"),
        columns=workloads.DEPLOYMENTS,
        rules=lambda: KindRules(
            rules.workloads.default_deployment,
            rules.workloads.validate_deployment,
            rules.workloads.validate_selector_update,
        ),
        indexes=_workload_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "apps", "v1", "ReplicaSet", "replicasets", _APPS, ("rs",),
        categories=("all",),
        subresources=("scale", "status"),
        columns=workloads.REPLICA_SETS,
        selectable={"status.replicas": lambda replica_set: str(replica_set.status.replicas)},
        rules=lambda: KindRules(
            rules.workloads.default_replica_set,
            rules.workloads.validate_replica_set,
            rules.workloads.validate_selector_update,
        ),
        indexes=_dependency_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "apps", "v1", "StatefulSet", "statefulsets", _APPS, ("sts",),
        categories=("all",),
        subresources=("scale", "status"),
        columns=workloads.STATEFUL_SETS,
        held_data=_stateful_set_data,
        rules=lambda: KindRules(
            rules.workloads.default_stateful_set,
            rules.workloads.validate_stateful_set,
            rules.workloads.validate_stateful_set_update,
            name_rule=names.label,
        ),
        indexes=_workload_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "apps", "v1", "DaemonSet", "daemonsets", _APPS, ("ds",),
        categories=("all",),
        subresources=("status",),
        columns=workloads.DAEMON_SETS,
        rules=lambda: KindRules(
            rules.workloads.default_daemon_set,
            rules.workloads.validate_daemon_set,
            rules.workloads.validate_selector_update,
        ),
        indexes=_workload_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "apps", "v1", "ControllerRevision", "controllerrevisions", _APPS,
        columns=workloads.REVISIONS,
        rules=lambda: KindRules(
            validate=rules.workloads.validate_revision,
            validate_update=rules.workloads.validate_revision_update,
        ),
        read_role="view",
        built=True,
    ),
    BuiltinKind(
        "batch", "v1", "Job", "jobs", _BATCH,
        categories=("all",),
        subresources=("status",),
        columns=workloads.JOBS,
        selectable={"status.successful": lambda job: str(job.status.succeeded)},
        rules=lambda: KindRules(
            rules.jobs.default_job, rules.jobs.validate_job, rules.jobs.validate_job_update
        ),
        indexes=_dependency_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "batch", "v1", "CronJob", "cronjobs", _BATCH, ("cj",),
        categories=("all",),
        subresources=("status",),
        columns=workloads.CRON_JOBS,
        rules=lambda: KindRules(rules.jobs.default_cron_job, rules.jobs.validate_cron_job),
        indexes=_dependency_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda cron_job: cron_job.spec.jobTemplate.spec.template,
        built=True,
    ),
    BuiltinKind(
        "autoscaling", "v2", "HorizontalPodAutoscaler", "horizontalpodautoscalers",
        "autoscaling.v2.autoscaling_pb2", ("hpa",),
        categories=("all",),
        subresources=("status",),
        columns=hpa.AUTOSCALERS,
        conversions={"v1": _hpa_v1_conversion},
        rules=lambda: KindRules(rules.hpa.default, rules.hpa.validate),
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets", "policy.v1.policy_pb2",
        ("pdb",),
        subresources=("status",),
        columns=workloads.BUDGETS,
        rules=lambda: KindRules(
            validate=rules.disruption_budgets.validate, name_rule=names.path_segment
        ),
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "scheduling.k8s.io", "v1", "PriorityClass", "priorityclasses",
        "scheduling.v1.scheduling_pb2", ("pc",),
        namespaced=False,
        columns=cluster.PRIORITY_CLASSES,
        rules=lambda: KindRules(
            rules.classes.default_priority_class,
            rules.classes.validate_priority_class,
            rules.classes.validate_priority_class_update,
        ),
        built=True,
    ),
    BuiltinKind(
        "scheduling.k8s.io", "v1alpha2", "PodGroup", "podgroups",
        "scheduling.v1alpha2.scheduling_pb2",
        subresources=("status",),
        columns=workloads.POD_GROUPS,
        rules=lambda: KindRules(
            validate=rules.classes.validate_pod_group,
            validate_update=rules.classes.validate_pod_group_update,
        ),
        field_support=_POD_GROUP_SUPPORT,
        read_role="view", write_role="edit",
        status_ignores_metadata=True,
        built=True,
    ),
)  # fmt: skip
