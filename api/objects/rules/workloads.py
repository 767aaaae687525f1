"""Defaulting and validation of the apps kinds, ReplicationControllers and PodTemplates.

The rules follow defaults.go and validation.go in Kubernetes' pkg/apis/apps and pkg/apis/core.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` reports that result as a field error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeAlias

from holdfast.api import selectors
from holdfast.api.messages import copy_of, set_defaults
from holdfast.api.objects import first_request, intorstring, labels, metadata
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods import defaults, runtime_options
from holdfast.api.objects.pods import spec as pod_spec
from holdfast.api.objects.rules import storage
from holdfast.api.objects.storage import claim_spec as claim_rules
from holdfast.api.values import names

if TYPE_CHECKING:
    from holdfast.api.apps.v1 import apps_pb2 as apps
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.meta.v1 import meta_pb2 as meta
    from holdfast.api.objects.field_errors import FieldErrors

    WorkloadSpec: TypeAlias = (
        apps.DaemonSetSpec | apps.DeploymentSpec | apps.ReplicaSetSpec | apps.StatefulSetSpec
    )

DEFAULT_ROLLING_PERCENT = "25%"
HISTORY = 10
"""The default `revisionHistoryLimit`."""
PROGRESS_DEADLINE_S = 600
STRATEGIES = ("Recreate", "RollingUpdate")
MANAGEMENT = ("OrderedReady", "Parallel")
"""The values of a StatefulSet's `podManagementPolicy`."""
RETENTION = ("Retain", "Delete")
"""The values in a StatefulSet's `persistentVolumeClaimRetentionPolicy`."""
MUTABLE_STATEFUL_SET_FIELDS = (
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
)
"""The fields of a StatefulSet's spec that an update may change."""
DAEMON_STRATEGIES = ("RollingUpdate", "OnDelete")
"""The update strategy types of DaemonSets, and also of StatefulSets."""

_PERCENT_RULE = (
    "a valid percent string must be a numeric string followed by an ending '%' (e.g. '10%')"
)


def validate_template(template: core.PodTemplateSpec, errors: FieldErrors) -> None:
    """Validate a workload's `spec.template`."""
    metadata.validate_template(template.metadata, "spec.template.metadata", errors)
    first_request.validate(template, "spec.template.metadata", errors)
    runtime_options.validate(template, "spec.template.metadata", errors)
    pod_spec.validate(template.spec, "spec.template.spec", errors)
    _validate_long_running(template.spec, errors)


def validate_selector(spec: WorkloadSpec, word: str, errors: FieldErrors) -> None:
    """Validate a workload's `spec.selector`, and check that it matches the template's labels.

    `word` is the name by which error messages call the workload's kind, such as "deployment".
    """
    selector = spec.selector
    if not spec.HasField("selector"):
        errors.required("spec.selector")
        report_selector_mismatch(spec, errors)  # a missing selector matches no template
        return
    if not selector.matchLabels and not selector.matchExpressions:
        errors.invalid("spec.selector", "{}", f"empty selector is invalid for {word}")
        return
    error_count = len(errors)
    labels.validate_selector(selector, "spec.selector", errors)
    pod_labels = spec.template.metadata.labels
    if len(errors) == error_count and not selectors.from_message(selector).matches(pod_labels):
        report_selector_mismatch(spec, errors)


def report_selector_mismatch(
    spec: WorkloadSpec | core.ReplicationControllerSpec, errors: FieldErrors
) -> None:
    """Report that the selector does not match the template's labels."""
    pod_labels = spec.template.metadata.labels
    text = ", ".join(f"{key}={value}" for key, value in sorted(pod_labels.items()))
    detail = "`selector` does not match template `labels`"
    errors.invalid("spec.template.metadata.labels", text, detail)


def _validate_long_running(spec: core.PodSpec, errors: FieldErrors) -> None:
    """Reject ephemeral containers, a restartPolicy other than Always, and a deadline."""
    if spec.ephemeralContainers:
        detail = "ephemeral containers not allowed in pod template"
        errors.forbidden("spec.template.spec.ephemeralContainers", detail)
    if spec.restartPolicy in ("OnFailure", "Never"):
        errors.unsupported("spec.template.spec.restartPolicy", spec.restartPolicy, ("Always",))
    if spec.HasField("activeDeadlineSeconds"):
        detail = "activeDeadlineSeconds in ReplicaSet is not supported"
        errors.forbidden("spec.template.spec.activeDeadlineSeconds", detail)


def default_deployment(deployment: apps.Deployment) -> None:
    """Fill in a Deployment's defaults: 1 replica, rolling by 25%, 10 revisions, 600 s deadline."""
    spec = deployment.spec
    _default_replicas(spec)
    if not spec.strategy.type:
        spec.strategy.type = "RollingUpdate"
    if spec.strategy.type == "RollingUpdate":
        rolling = spec.strategy.rollingUpdate
        for field in ("maxUnavailable", "maxSurge"):
            if not rolling.HasField(field):
                intorstring.set_text(getattr(rolling, field), DEFAULT_ROLLING_PERCENT)
    set_defaults(spec, revisionHistoryLimit=HISTORY, progressDeadlineSeconds=PROGRESS_DEADLINE_S)


def default_replica_set(replica_set: apps.ReplicaSet) -> None:
    """Default a ReplicaSet to one replica, and fill in its template's defaults."""
    _default_replicas(replica_set.spec)


def default_replication_controller(controller: core.ReplicationController) -> None:
    """Default to one replica, and default the selector and the labels to the template's labels."""
    _default_replicas(controller.spec)
    pod_labels = controller.spec.template.metadata.labels
    for labels_ in (controller.spec.selector, controller.metadata.labels):
        if not labels_:
            labels_.update(pod_labels)


def default_pod_template(item: core.PodTemplate) -> None:
    """Fill in the pod spec defaults of a PodTemplate."""
    defaults.default_spec(item.template.spec)


def default_daemon_set(daemon_set: apps.DaemonSet) -> None:
    """Fill in a DaemonSet's defaults: a rolling update of one node at a time, and 10 revisions."""
    spec = daemon_set.spec
    defaults.default_spec(spec.template.spec)
    if not spec.updateStrategy.type:
        spec.updateStrategy.type = "RollingUpdate"
    if spec.updateStrategy.type == "RollingUpdate":
        rolling = spec.updateStrategy.rollingUpdate
        if not rolling.HasField("maxUnavailable"):
            intorstring.set_number(rolling.maxUnavailable, 1)
        if not rolling.HasField("maxSurge"):
            intorstring.set_number(rolling.maxSurge, 0)
    elif spec.updateStrategy.HasField("rollingUpdate"):
        for field in ("maxUnavailable", "maxSurge"):
            if not spec.updateStrategy.rollingUpdate.HasField(field):
                intorstring.set_number(getattr(spec.updateStrategy.rollingUpdate, field), 0)
    set_defaults(spec, revisionHistoryLimit=HISTORY)


def default_stateful_set(stateful_set: apps.StatefulSet) -> None:
    """Fill in a StatefulSet's defaults: one pod at a time, in order, and claims are retained."""
    spec = stateful_set.spec
    _default_replicas(spec)
    spec.podManagementPolicy = spec.podManagementPolicy or "OrderedReady"
    if not spec.updateStrategy.type:
        spec.updateStrategy.type = "RollingUpdate"
        spec.updateStrategy.rollingUpdate.SetInParent()
    if spec.updateStrategy.type == "RollingUpdate" and spec.updateStrategy.HasField(
        "rollingUpdate"
    ):
        rolling = spec.updateStrategy.rollingUpdate
        set_defaults(rolling, partition=0)
        if not rolling.HasField("maxUnavailable"):
            intorstring.set_number(rolling.maxUnavailable, 1)
    policy = spec.persistentVolumeClaimRetentionPolicy
    policy.whenDeleted = policy.whenDeleted or "Retain"
    policy.whenScaled = policy.whenScaled or "Retain"
    set_defaults(spec, revisionHistoryLimit=HISTORY)
    for claim in spec.volumeClaimTemplates:
        storage.default_claim(claim)


def _default_replicas(
    spec: apps.DeploymentSpec
    | apps.ReplicaSetSpec
    | apps.StatefulSetSpec
    | core.ReplicationControllerSpec,
) -> None:
    """Default to one replica, and fill in the pod template's defaults."""
    set_defaults(spec, replicas=1)
    defaults.default_spec(spec.template.spec)


def validate_deployment(deployment: apps.Deployment, errors: FieldErrors) -> None:
    """Validate a Deployment's spec."""
    spec = deployment.spec
    _validate_workload(spec, "deployment", errors)
    errors.not_negative("spec.revisionHistoryLimit", spec.revisionHistoryLimit)
    errors.not_negative("spec.progressDeadlineSeconds", spec.progressDeadlineSeconds)
    if spec.progressDeadlineSeconds <= spec.minReadySeconds:
        detail = "must be greater than minReadySeconds"
        errors.invalid("spec.progressDeadlineSeconds", spec.progressDeadlineSeconds, detail)
    _validate_deployment_strategy(spec.strategy, errors)


def validate_replica_set(replica_set: apps.ReplicaSet, errors: FieldErrors) -> None:
    """Validate a ReplicaSet's spec."""
    _validate_workload(replica_set.spec, "ReplicaSet", errors)


def validate_replication_controller(
    controller: core.ReplicationController, errors: FieldErrors
) -> None:
    """Validate a ReplicationController's spec."""
    spec = controller.spec
    errors.not_negative("spec.replicas", spec.replicas)
    errors.not_negative("spec.minReadySeconds", spec.minReadySeconds)
    if not spec.selector:
        errors.required("spec.selector")
    if not spec.HasField("template"):
        errors.required("spec.template")
        return
    pod_labels = spec.template.metadata.labels
    if any(pod_labels.get(key) != value for key, value in spec.selector.items()):
        report_selector_mismatch(spec, errors)
    validate_template(spec.template, errors)


def validate_daemon_set(daemon_set: apps.DaemonSet, errors: FieldErrors) -> None:
    """Validate a DaemonSet's spec."""
    spec = daemon_set.spec
    errors.not_negative("spec.minReadySeconds", spec.minReadySeconds)
    errors.not_negative("spec.revisionHistoryLimit", spec.revisionHistoryLimit)
    validate_selector(spec, "daemonset", errors)
    validate_template(spec.template, errors)
    strategy, path = spec.updateStrategy, "spec.updateStrategy"
    errors.among(path, strategy.type, DAEMON_STRATEGIES)
    if strategy.type != "RollingUpdate":
        return
    rolling, rolling_path = strategy.rollingUpdate, f"{path}.rollingUpdate"
    for field in ("maxUnavailable", "maxSurge"):
        limit = getattr(rolling, field)
        if validate_int_or_percent(limit, f"{rolling_path}.{field}", errors):
            _validate_at_most_100_percent(limit, f"{rolling_path}.{field}", errors)
    unavailable_is_zero = _is_zero(rolling.maxUnavailable)
    surge_is_zero = _is_zero(rolling.maxSurge)
    if unavailable_is_zero and surge_is_zero:
        errors.required(f"{rolling_path}.maxUnavailable", "cannot be 0 when maxSurge is 0")
    elif not unavailable_is_zero and not surge_is_zero:
        text = intorstring.to_text(rolling.maxSurge)
        errors.invalid(
            f"{rolling_path}.maxSurge", text, "may not be set when maxUnavailable is non-zero"
        )


def validate_stateful_set(stateful_set: apps.StatefulSet, errors: FieldErrors) -> None:
    """Validate a StatefulSet's spec."""
    spec = stateful_set.spec
    if spec.podManagementPolicy not in MANAGEMENT:
        detail = "must be 'OrderedReady' or 'Parallel'"
        errors.invalid("spec.podManagementPolicy", spec.podManagementPolicy, detail)
    _validate_stateful_set_strategy(spec.updateStrategy, errors)
    for field in ("whenDeleted", "whenScaled"):
        value = getattr(spec.persistentVolumeClaimRetentionPolicy, field)
        errors.among(f"spec.persistentVolumeClaimRetentionPolicy.{field}", value, RETENTION)
    for index, claim in enumerate(spec.volumeClaimTemplates):
        claim_rules.validate(claim.spec, f"spec.volumeClaimTemplates[{index}].spec", errors)
    for field in ("replicas", "minReadySeconds", "revisionHistoryLimit"):
        errors.not_negative(f"spec.{field}", getattr(spec, field))
    errors.not_negative("spec.ordinals.start", spec.ordinals.start)
    if spec.serviceName:
        errors.rule("spec.serviceName", spec.serviceName, names.label(spec.serviceName))
    validate_selector(spec, "statefulset", errors)
    # Validate the template as the controller will use it: the controller sets the hostname and
    # the subdomain, and adds one volume per claim template.
    template = copy_of(spec.template)
    template.spec.ClearField("hostname")
    template.spec.ClearField("subdomain")
    claimed = {claim.metadata.name for claim in spec.volumeClaimTemplates}
    other_volumes = [volume for volume in template.spec.volumes if volume.name not in claimed]
    del template.spec.volumes[:]
    for name in sorted(claimed):
        volume = template.spec.volumes.add(name=name)
        volume.volumeSource.persistentVolumeClaim.claimName = name
    template.spec.volumes.extend(other_volumes)
    validate_template(template, errors)


def _validate_stateful_set_strategy(
    strategy: apps.StatefulSetUpdateStrategy, errors: FieldErrors
) -> None:
    path = "spec.updateStrategy"
    if strategy.type == "OnDelete" and strategy.HasField("rollingUpdate"):
        detail = "only allowed for updateStrategy 'RollingUpdate'"
        errors.invalid(f"{path}.rollingUpdate", "", detail)
    elif strategy.type not in DAEMON_STRATEGIES:
        errors.invalid(path, strategy.type, "must be 'RollingUpdate' or 'OnDelete'")
    elif strategy.HasField("rollingUpdate"):
        rolling = strategy.rollingUpdate
        errors.not_negative(f"{path}.rollingUpdate.partition", rolling.partition)
        limit, limit_path = rolling.maxUnavailable, f"{path}.rollingUpdate.maxUnavailable"
        if validate_int_or_percent(limit, limit_path, errors):
            if _is_zero(limit):
                errors.invalid(limit_path, intorstring.to_text(limit), "cannot be 0")
            _validate_at_most_100_percent(limit, limit_path, errors)


def validate_stateful_set_update(
    old: apps.StatefulSet, new: apps.StatefulSet, errors: FieldErrors
) -> None:
    """Reject changes to a StatefulSet's spec outside `MUTABLE_STATEFUL_SET_FIELDS`."""
    old_rest, new_rest = copy_of(old.spec), copy_of(new.spec)
    for field in MUTABLE_STATEFUL_SET_FIELDS:
        old_rest.ClearField(field)  # type: ignore[arg-type]
        new_rest.ClearField(field)  # type: ignore[arg-type]
    if old_rest != new_rest:
        detail = (
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template',"
            " 'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and"
            " 'minReadySeconds' are forbidden"
        )
        errors.forbidden("spec", detail)


def validate_pod_template(item: core.PodTemplate, errors: FieldErrors) -> None:
    """Validate the metadata and pod spec of a PodTemplate."""
    metadata.validate_template(item.template.metadata, "template.metadata", errors)
    first_request.validate(item.template, "template.metadata", errors)
    runtime_options.validate(item.template, "template.metadata", errors)
    pod_spec.validate(item.template.spec, "template.spec", errors)


def validate_revision(revision: apps.ControllerRevision, errors: FieldErrors) -> None:
    """Validate that a ControllerRevision has data and a revision that is not negative."""
    if not revision.data.raw:
        errors.required("data", "data is mandatory")
    errors.not_negative("revision", revision.revision)


def validate_revision_update(
    old: apps.ControllerRevision, new: apps.ControllerRevision, errors: FieldErrors
) -> None:
    """Reject changes to a ControllerRevision's data."""
    if old.data != new.data:
        errors.invalid("data", "", IMMUTABLE)


def validate_selector_update(old: Any, new: Any, errors: FieldErrors) -> None:
    """Reject changes to a workload's selector, which would orphan its existing pods."""
    if old.spec.selector != new.spec.selector:
        text = _selector_text(new.spec.selector)
        errors.invalid("spec.selector", text, IMMUTABLE)


def _validate_workload(
    spec: apps.DeploymentSpec | apps.ReplicaSetSpec, kind_name: str, errors: FieldErrors
) -> None:
    """Validate the fields that Deployments and ReplicaSets have in common."""
    errors.not_negative("spec.replicas", spec.replicas)
    errors.not_negative("spec.minReadySeconds", spec.minReadySeconds)
    validate_selector(spec, kind_name, errors)
    validate_template(spec.template, errors)


def _validate_deployment_strategy(strategy: apps.DeploymentStrategy, errors: FieldErrors) -> None:
    path = "spec.strategy"
    errors.one_of(f"{path}.type", strategy.type, STRATEGIES)
    if strategy.type == "Recreate" and strategy.HasField("rollingUpdate"):
        detail = "may not be specified when strategy `type` is 'Recreate'"
        errors.forbidden(f"{path}.rollingUpdate", detail)
    if strategy.type != "RollingUpdate":
        return
    rolling, rolling_path = strategy.rollingUpdate, f"{path}.rollingUpdate"
    unavailable, surge = rolling.maxUnavailable, rolling.maxSurge
    valid = validate_int_or_percent(unavailable, f"{rolling_path}.maxUnavailable", errors)
    valid = validate_int_or_percent(surge, f"{rolling_path}.maxSurge", errors) and valid
    if not valid:
        return
    _validate_at_most_100_percent(unavailable, f"{rolling_path}.maxUnavailable", errors)
    if _is_zero(unavailable) and _is_zero(surge):
        text = intorstring.to_text(unavailable)
        errors.invalid(f"{rolling_path}.maxUnavailable", text, "may not be 0 when `maxSurge` is 0")


def validate_int_or_percent(value: meta.IntOrString, path: str, errors: FieldErrors) -> bool:
    """Validate a non-negative count or percentage, and return whether it is valid."""
    if intorstring.is_text(value):
        if intorstring.percent(value) is None:
            errors.invalid(path, value.strVal, _PERCENT_RULE)
            return False
        return True
    errors.not_negative(path, value.intVal)
    return value.intVal >= 0


def _validate_at_most_100_percent(value: meta.IntOrString, path: str, errors: FieldErrors) -> None:
    if (intorstring.percent(value) or 0) > 100:
        errors.invalid(path, value.strVal, "must not be greater than 100%")


def _is_zero(value: meta.IntOrString) -> bool:
    percent = intorstring.percent(value)
    return value.intVal == 0 if percent is None else percent == 0


def _selector_text(selector: meta.LabelSelector) -> str:
    terms = [f"{key}={value}" for key, value in sorted(selector.matchLabels.items())]
    terms += [f"{e.key} {e.operator} ({','.join(e.values)})" for e in selector.matchExpressions]
    return ",".join(terms)
