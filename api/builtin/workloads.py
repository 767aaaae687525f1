"""Declarations of the kinds that run, scale and protect pods.

The API groups are apps, batch, autoscaling, policy and scheduling.k8s.io.

In a declaration, the positional arguments are group, version, kind, plural, protobuf module and
short names. `built=True` means that Holdfast implements the kind; without it, the kind is known by
name only. `read_role` and `write_role` name the least privileged default ClusterRole with that
access. A `FieldSupport` lists the implemented fields and values of partly supported types. See
`api.kinds.declaration` for the rest.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api import names
from holdfast.api.kinds.columns import classes, hpa, workloads
from holdfast.api.kinds.declaration import (
    BuiltinKind,
    CacheIndexes,
    FieldSupport,
    KindRules,
    VersionConversion,
)
from holdfast.api.kinds.indexes import CSI_SIDECARS

ORDER = 2
"""The position of these kinds in discovery documents. Lower numbers come first."""

_APPS = "apps.v1.apps_pb2"
_BATCH = "batch.v1.batch_pb2"


def _deployment_rules() -> KindRules:
    from holdfast.api.objects.rules import workloads as rules

    return KindRules(
        rules.default_deployment, rules.validate_deployment, rules.validate_selector_update
    )


def _workload_indexes() -> CacheIndexes:
    from holdfast.api.objects.storage import sidecars

    def has_csi_sidecars(workload: Any) -> str:
        return "yes" if sidecars.has_helpers(workload.spec.template.spec) else ""

    return CacheIndexes({CSI_SIDECARS: has_csi_sidecars}, _dependency_indexes().multi)


def _dependency_indexes() -> CacheIndexes:
    from holdfast.api.objects import dependencies

    return CacheIndexes(multi={dependencies.INDEX: dependencies.index_values})


def _replica_set_rules() -> KindRules:
    from holdfast.api.objects.rules import workloads as rules

    return KindRules(
        rules.default_replica_set, rules.validate_replica_set, rules.validate_selector_update
    )


def _stateful_set_rules() -> KindRules:
    from holdfast.api.objects.rules import workloads as rules

    return KindRules(
        rules.default_stateful_set,
        rules.validate_stateful_set,
        rules.validate_stateful_set_update,
        name_rule=names.label,
    )


def _daemon_set_rules() -> KindRules:
    from holdfast.api.objects.rules import workloads as rules

    return KindRules(
        rules.default_daemon_set, rules.validate_daemon_set, rules.validate_selector_update
    )


def _controller_revision_rules() -> KindRules:
    from holdfast.api.objects.rules import workloads as rules

    return KindRules(
        validate=rules.validate_revision, validate_update=rules.validate_revision_update
    )


def _job_rules() -> KindRules:
    from holdfast.api.objects.rules import jobs

    return KindRules(jobs.default_job, jobs.validate_job, jobs.validate_job_update)


def _cron_job_rules() -> KindRules:
    from holdfast.api.objects.rules import jobs

    return KindRules(jobs.default_cron_job, jobs.validate_cron_job)


def _hpa_rules() -> KindRules:
    from holdfast.api.objects.rules import hpa

    return KindRules(hpa.default, hpa.validate)


def _hpa_v1_conversion() -> VersionConversion:
    """Return the conversion between autoscaling/v2, which is stored, and autoscaling/v1."""
    from holdfast.api.codec.conversion import autoscaling

    return VersionConversion(autoscaling.stored, autoscaling.shown)


def _pdb_rules() -> KindRules:
    from holdfast.api.objects.rules import disruption_budgets

    return KindRules(validate=disruption_budgets.validate, name_rule=names.path_segment)


def _priority_class_rules() -> KindRules:
    from holdfast.api.objects.rules import classes as rules

    return KindRules(
        rules.default_priority_class,
        rules.validate_priority_class,
        rules.validate_priority_class_update,
    )


def _stateful_set_data(stateful_set: Any) -> str:
    spec = stateful_set.spec
    policy = spec.persistentVolumeClaimRetentionPolicy
    owns_claims = spec.volumeClaimTemplates and policy.whenDeleted == "Delete"
    return "deleting it would delete its claims, which may hold data" if owns_claims else ""


def _pod_group_rules() -> KindRules:
    from holdfast.api.objects.rules import classes as rules

    return KindRules(
        validate=rules.validate_pod_group, validate_update=rules.validate_pod_group_update
    )


_POD_GROUP_SUPPORT = FieldSupport(
    fields={"scheduling.v1alpha2.PodGroupSpec": "podGroupTemplateRef schedulingPolicy"},
)


KINDS = (
    BuiltinKind(
        "apps", "v1", "Deployment", "deployments", _APPS, ("deploy",),
        categories=("all",),
        subresources=("scale", "status"),
        columns=workloads.DEPLOYMENTS,
        rules=_deployment_rules,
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
        rules=_replica_set_rules,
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
        rules=_stateful_set_rules,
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
        rules=_daemon_set_rules,
        indexes=_workload_indexes,
        read_role="view", write_role="edit",
        pod_template=lambda workload: workload.spec.template,
        built=True,
    ),
    BuiltinKind(
        "apps", "v1", "ControllerRevision", "controllerrevisions", _APPS,
        columns=workloads.REVISIONS,
        rules=_controller_revision_rules,
        read_role="view",
        built=True,
    ),
    BuiltinKind(
        "batch", "v1", "Job", "jobs", _BATCH,
        categories=("all",),
        subresources=("status",),
        columns=workloads.JOBS,
        selectable={"status.successful": lambda job: str(job.status.succeeded)},
        rules=_job_rules,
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
        rules=_cron_job_rules,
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
        rules=_hpa_rules,
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "policy", "v1", "PodDisruptionBudget", "poddisruptionbudgets", "policy.v1.policy_pb2",
        ("pdb",),
        subresources=("status",),
        columns=workloads.BUDGETS,
        rules=_pdb_rules,
        read_role="view", write_role="edit",
        built=True,
    ),
    BuiltinKind(
        "scheduling.k8s.io", "v1", "PriorityClass", "priorityclasses",
        "scheduling.v1.scheduling_pb2", ("pc",),
        namespaced=False,
        columns=classes.PRIORITY_CLASSES,
        rules=_priority_class_rules,
        built=True,
    ),
    BuiltinKind(
        "scheduling.k8s.io", "v1alpha2", "PodGroup", "podgroups",
        "scheduling.v1alpha2.scheduling_pb2",
        subresources=("status",),
        columns=workloads.POD_GROUPS,
        rules=_pod_group_rules,
        field_support=_POD_GROUP_SUPPORT,
        read_role="view", write_role="edit",
        status_ignores_metadata=True,
        built=True,
    ),
)  # fmt: skip
