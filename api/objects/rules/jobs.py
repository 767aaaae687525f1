"""Defaulting and validation of Jobs and CronJobs, after Kubernetes' pkg/apis/batch.

A syntax check, as in `api.values.names`, returns the violated rule, or "" for a valid value.
`errors.rule` reports that result as a field error.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from holdfast.api import selectors
from holdfast.api.messages import copy_of, set_defaults
from holdfast.api.objects import first_request, labels, metadata
from holdfast.api.objects.field_errors import IMMUTABLE
from holdfast.api.objects.pods import defaults, runtime_options
from holdfast.api.objects.pods import spec as pod_spec
from holdfast.api.values import cron, names

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from holdfast.api.batch.v1 import batch_pb2 as batch
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.objects.field_errors import FieldErrors

SUCCESSES_KEPT, FAILURES_KEPT = 3, 1
"""The defaults of a CronJob's `successfulJobsHistoryLimit` and `failedJobsHistoryLimit`."""
CRON_NAME_MAX = 52
"""The longest CronJob name. Its Jobs' names add a timestamp, and must fit in a label value."""
POLICIES = ("Allow", "Forbid", "Replace")
"""The values of a CronJob's `concurrencyPolicy`."""
MODES = ("NonIndexed", "Indexed")
REPLACEMENTS = ("Failed", "TerminatingOrFailed")
"""The values of `podReplacementPolicy`."""
ACTIONS = ("Count", "FailIndex", "FailJob", "Ignore")
OPERATORS = ("In", "NotIn")
"""The values of `operator` in a pod failure policy's `onExitCodes`."""
STATUSES = ("False", "True", "Unknown")
"""The values of `status` in a pod failure policy's `onPodConditions`."""
BACKOFF_LIMIT = 6
NUMBER_MAX = 2**31 - 1
"""The default `backoffLimit` of a Job that has `backoffLimitPerIndex`."""
INDEXED_MAX = 100_000
"""The upper limit for `parallelism` and `maxFailedIndexes` of an Indexed Job."""
MANY_COMPLETIONS = 100_000
PARALLEL_MAX = 10_000
"""The limit that replaces `INDEXED_MAX` if a Job has `backoffLimitPerIndex` and more than
`MANY_COMPLETIONS` completions.
"""
RULES_MAX = 20
VALUES_MAX = 255
"""The most exit codes in one rule of a pod failure policy."""
INDEXES_BYTES_MAX = 64 << 10
MANAGER_MAX = 63
"""The maximum length of `managedBy`."""
IMMUTABLE_FIELDS = (
    "selector",
    "completionMode",
    "podFailurePolicy",
    "backoffLimitPerIndex",
    "managedBy",
    "successPolicy",
)
SCHEDULING_FIELDS = ("affinity", "nodeSelector", "tolerations", "schedulingGates")
"""The scheduling fields of the pod spec, which may change while a Job is suspended."""
UID_LABEL = "batch.kubernetes.io/controller-uid"
NAME_LABEL = "batch.kubernetes.io/job-name"
_RANGES = re.compile(r"\d{1,19}(-\d{1,19})?(,\d{1,19}(-\d{1,19})?)*", re.ASCII)


def default_job(job: batch.Job) -> None:
    """Fill in a Job's defaults, including one completion and a backoff limit of six."""
    _default_spec(job.spec)


def _default_spec(spec: batch.JobSpec) -> None:
    defaults.default_spec(spec.template.spec)
    if not spec.HasField("completions") and not spec.HasField("parallelism"):
        spec.completions = 1
    set_defaults(
        spec, parallelism=1, completionMode="NonIndexed", suspend=False, manualSelector=False
    )
    limit = NUMBER_MAX if spec.HasField("backoffLimitPerIndex") else BACKOFF_LIMIT
    replacement = "Failed" if spec.HasField("podFailurePolicy") else "TerminatingOrFailed"
    set_defaults(spec, backoffLimit=limit, podReplacementPolicy=replacement)
    for rule in spec.podFailurePolicy.rules:
        for pattern in rule.onPodConditions:
            pattern.status = pattern.status or "True"


def default_cron_job(cron_job: batch.CronJob) -> None:
    """Fill in a CronJob's defaults: allow concurrent runs, keep three successes and one failure."""
    spec = cron_job.spec
    defaults.default_spec(spec.jobTemplate.spec.template.spec)
    spec.concurrencyPolicy = spec.concurrencyPolicy or "Allow"
    set_defaults(
        spec,
        suspend=False,
        successfulJobsHistoryLimit=SUCCESSES_KEPT,
        failedJobsHistoryLimit=FAILURES_KEPT,
    )


def validate_cron_job(cron_job: batch.CronJob, errors: FieldErrors) -> None:
    """Validate a CronJob and its Job template."""
    spec, template = cron_job.spec, cron_job.spec.jobTemplate.spec
    if len(cron_job.metadata.name) > CRON_NAME_MAX:
        detail = f"must be no more than {CRON_NAME_MAX} characters"
        errors.invalid("metadata.name", cron_job.metadata.name, detail)
    if not spec.schedule:
        errors.required("spec.schedule")
    elif "TZ" in spec.schedule:
        detail = "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"
        errors.invalid("spec.schedule", spec.schedule, detail)
    else:
        errors.rule("spec.schedule", spec.schedule, _parse_error(cron.parse, spec.schedule))
    if spec.HasField("timeZone"):
        message = _parse_error(cron.zone, spec.timeZone) if spec.timeZone else "must not be empty"
        errors.rule("spec.timeZone", spec.timeZone, message)
    errors.among("spec.concurrencyPolicy", spec.concurrencyPolicy, POLICIES)
    for field in (
        "startingDeadlineSeconds",
        "successfulJobsHistoryLimit",
        "failedJobsHistoryLimit",
    ):
        errors.not_negative(f"spec.{field}", getattr(spec, field))
    spec_path = "spec.jobTemplate.spec"
    if template.HasField("selector"):
        errors.invalid(f"{spec_path}.selector", "", "`selector` will be auto-generated")
    if template.manualSelector:
        errors.unsupported(f"{spec_path}.manualSelector", "true", ("nil", "false"))
    job = copy_of(cron_job.spec.jobTemplate)
    _default_spec(job.spec)
    if not template.HasField("completions"):
        job.spec.ClearField("completions")  # undo the default: Indexed Jobs must set it explicitly
    spec_errors = type(errors)()
    _validate_spec(job.spec, spec_errors)
    errors.extend(replace(cause, field=f"spec.jobTemplate.{cause.field}") for cause in spec_errors)


def _parse_error(read: Callable[[str], object], text: str) -> str:
    """Return the error that `read` raises for `text`, or "" if there is none."""
    try:
        read(text)
    except ValueError as error:
        return str(error)
    return ""


def validate_job(job: batch.Job, errors: FieldErrors) -> None:
    """Validate a Job."""
    spec = job.spec
    _validate_spec(spec, errors)
    valid = _selector(spec, errors)
    if valid and not spec.manualSelector:
        _validate_generated_selector(job, errors)
    if spec.completionMode == "Indexed" and spec.completions > 0:
        last_hostname = f"{job.metadata.name}-{spec.completions - 1}"
        if names.label(last_hostname):
            detail = f"will not able to create pod with invalid DNS label: {last_hostname}"
            errors.invalid("metadata.name", job.metadata.name, detail)


def _validate_spec(spec: batch.JobSpec, errors: FieldErrors) -> None:
    """Validate the parts of a spec that Jobs and CronJob templates have in common."""
    _numbers(spec, errors)
    _mode(spec, errors)
    if spec.HasField("podFailurePolicy"):
        _failure_policy(spec, errors)
    if spec.HasField("successPolicy"):
        _success_policy(spec, errors)
    allowed = REPLACEMENTS[:1] if spec.HasField("podFailurePolicy") else REPLACEMENTS
    errors.among("spec.podReplacementPolicy", spec.podReplacementPolicy, allowed)
    if spec.HasField("managedBy"):
        errors.rule("spec.managedBy", spec.managedBy, names.domain_path(spec.managedBy))
        if len(spec.managedBy) > MANAGER_MAX:
            errors.too_long("spec.managedBy", MANAGER_MAX)
    metadata.validate_template(spec.template.metadata, "spec.template.metadata", errors)
    first_request.validate(spec.template, "spec.template.metadata", errors)
    runtime_options.validate(spec.template, "spec.template.metadata", errors)
    pod_spec.validate(spec.template.spec, "spec.template.spec", errors)
    _restarts(spec, errors)


def _numbers(spec: batch.JobSpec, errors: FieldErrors) -> None:
    for field in (
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ):
        errors.not_negative(f"spec.{field}", getattr(spec, field))


def _mode(spec: batch.JobSpec, errors: FieldErrors) -> None:
    """Validate the completion mode, and the fields and limits that apply only to Indexed Jobs."""
    errors.among("spec.completionMode", spec.completionMode, MODES)
    index_fields = [f for f in ("backoffLimitPerIndex", "maxFailedIndexes") if _has_field(spec, f)]
    if "maxFailedIndexes" in index_fields and "backoffLimitPerIndex" not in index_fields:
        errors.required("spec.backoffLimitPerIndex", "when maxFailedIndexes is specified")
    if spec.completionMode == "NonIndexed":
        for field in index_fields:
            errors.invalid(
                f"spec.{field}", getattr(spec, field), "requires indexed completion mode"
            )
    if spec.completionMode != "Indexed":
        return
    if not spec.HasField("completions"):
        errors.required("spec.completions", "when completion mode is Indexed")
    limits = [("parallelism", INDEXED_MAX), ("maxFailedIndexes", INDEXED_MAX)]
    if spec.HasField("completions"):
        limits.append(("maxFailedIndexes", spec.completions))
        if spec.completions > MANY_COMPLETIONS and spec.HasField("backoffLimitPerIndex"):
            limits += [("parallelism", PARALLEL_MAX), ("maxFailedIndexes", PARALLEL_MAX)]
            if not spec.HasField("maxFailedIndexes"):
                detail = f"must be specified when completions is above {MANY_COMPLETIONS}"
                errors.required("spec.maxFailedIndexes", detail)
    for field, maximum in limits:
        if getattr(spec, field) > maximum:
            detail = f"must be less than or equal to {maximum}"
            errors.invalid(f"spec.{field}", getattr(spec, field), detail)


def _has_field(message: Any, field: str) -> bool:
    return bool(message.HasField(field))


def _failure_policy(spec: batch.JobSpec, errors: FieldErrors) -> None:
    rules, path = spec.podFailurePolicy.rules, "spec.podFailurePolicy.rules"
    if len(rules) > RULES_MAX:
        errors.too_many(path, len(rules), RULES_MAX)
    containers = (*spec.template.spec.containers, *spec.template.spec.initContainers)
    container_names = {container.name for container in containers}
    for index, rule in enumerate(rules):
        rule_path = f"{path}[{index}]"
        if not rule.action:
            errors.required(f"{rule_path}.action")
        elif rule.action not in ACTIONS:
            errors.unsupported(f"{rule_path}.action", rule.action, ACTIONS)
        elif rule.action == "FailIndex" and not spec.HasField("backoffLimitPerIndex"):
            detail = "requires the backoffLimitPerIndex to be set"
            errors.invalid(f"{rule_path}.action", rule.action, detail)
        if rule.HasField("onExitCodes"):
            _exit_codes(rule.onExitCodes, f"{rule_path}.onExitCodes", container_names, errors)
        if len(rule.onPodConditions) > RULES_MAX:
            errors.too_many(f"{rule_path}.onPodConditions", len(rule.onPodConditions), RULES_MAX)
        for number, pattern in enumerate(rule.onPodConditions):
            pattern_path = f"{rule_path}.onPodConditions[{number}]"
            errors.rule(f"{pattern_path}.type", pattern.type, names.qualified(pattern.type))
            errors.among(f"{pattern_path}.status", pattern.status, STATUSES)
        if rule.HasField("onExitCodes") is bool(rule.onPodConditions):
            errors.invalid(
                rule_path, "", "specifying one of OnExitCodes and OnPodConditions is required"
            )


def _exit_codes(
    requirement: batch.PodFailurePolicyOnExitCodesRequirement,
    path: str,
    containers: set[str],
    errors: FieldErrors,
) -> None:
    if not requirement.operator:
        errors.required(f"{path}.operator")
    elif requirement.operator not in OPERATORS:
        errors.unsupported(f"{path}.operator", requirement.operator, OPERATORS)
    if requirement.HasField("containerName") and requirement.containerName not in containers:
        detail = "must be one of the container or initContainer names in the pod template"
        errors.invalid(f"{path}.containerName", requirement.containerName, detail)
    values = list(requirement.values)
    if not values:
        errors.invalid(f"{path}.values", "", "at least one value is required")
    elif len(values) > VALUES_MAX:
        errors.too_many(f"{path}.values", len(values), VALUES_MAX)
    for index, value in enumerate(values):
        if value == 0 and requirement.operator == "In":
            errors.invalid(f"{path}.values[{index}]", value, "must not be 0 for the In operator")
        if value in values[:index]:
            errors.duplicate(f"{path}.values[{index}]", value)
    if values != sorted(values):
        errors.invalid(f"{path}.values", str(values), "must be ordered")


def _success_policy(spec: batch.JobSpec, errors: FieldErrors) -> None:
    if spec.completionMode != "Indexed":
        errors.invalid("spec.successPolicy", "", "requires indexed completion mode")
        return
    rules, path = spec.successPolicy.rules, "spec.successPolicy.rules"
    if not rules:
        detail = "at least one rules must be specified when the successPolicy is specified"
        errors.required(path, detail)
    if len(rules) > RULES_MAX:
        errors.too_many(path, len(rules), RULES_MAX)
    for index, rule in enumerate(rules):
        rule_path, maximum = f"{path}[{index}]", spec.completions
        if rule.HasField("succeededIndexes"):
            text, problem = rule.succeededIndexes, _ranges_error(rule.succeededIndexes, maximum)
            if len(text) > INDEXES_BYTES_MAX:
                errors.too_long(f"{rule_path}.succeededIndexes", INDEXES_BYTES_MAX)
            if problem:
                errors.invalid(f"{rule_path}.succeededIndexes", text, problem)
            maximum = 0 if problem else min(maximum, _total(text))
        elif not rule.HasField("succeededCount"):
            detail = "at least one of succeededCount or succeededIndexes must be specified"
            errors.required(rule_path, detail)
        errors.not_negative(f"{rule_path}.succeededCount", rule.succeededCount)
        if rule.succeededCount > maximum:
            detail = f"must be less than or equal to {maximum}"
            errors.invalid(f"{rule_path}.succeededCount", rule.succeededCount, detail)


def _bounds(text: str) -> Iterable[tuple[int, int]]:
    """Yield the first and last index of each range in a list such as "0,2-5"."""
    for part in text.split(","):
        first, _, last = part.partition("-")
        yield int(first), int(last or first)


def _total(text: str) -> int:
    """Return the number of indexes in a list such as "0,2-5"."""
    return sum(last - first + 1 for first, last in _bounds(text)) if text else 0


def _ranges_error(text: str, completions: int) -> str:
    """Return why a list of index ranges such as "0,2-5" is invalid, or "" if it is valid."""
    if not text:
        return ""
    if not _RANGES.fullmatch(text):
        return "error parsing succeededIndexes: expected indexes and ranges, such as 0,2-5"
    previous_last, parts = -1, set(text.split(","))
    for first, last in _bounds(text):
        if first <= previous_last or last < first or f"{first}-{first}" in parts:
            return "error parsing succeededIndexes: the indexes must be in increasing order"
        if last >= completions:
            return f"error parsing succeededIndexes: {last} is not below completions"
        previous_last = last
    return ""


def _restarts(spec: batch.JobSpec, errors: FieldErrors) -> None:
    path, policy = "spec.template.spec.restartPolicy", spec.template.spec.restartPolicy
    if spec.template.spec.ephemeralContainers:
        detail = "ephemeral containers not allowed in pod template"
        errors.forbidden("spec.template.spec.ephemeralContainers", detail)
    if policy == "Always":
        errors.required(path, 'valid values: "OnFailure", "Never"')
    elif policy not in ("OnFailure", "Never"):
        errors.unsupported(path, policy, ("OnFailure", "Never"))
    elif policy != "Never" and spec.HasField("podFailurePolicy"):
        detail = 'only "Never" is supported when podFailurePolicy is specified'
        errors.invalid(path, policy, detail)


def _selector(spec: batch.JobSpec, errors: FieldErrors) -> bool:
    """Validate the selector, and return whether it is present and well-formed."""
    if not spec.HasField("selector"):
        errors.required("spec.selector")
        return False
    error_count = len(errors)
    labels.validate_selector(spec.selector, "spec.selector", errors)
    if len(errors) > error_count:
        return False
    pod_labels = spec.template.metadata.labels
    if not selectors.from_message(spec.selector).matches(pod_labels):
        text = ", ".join(f"{key}={value}" for key, value in sorted(pod_labels.items()))
        detail = "`selector` does not match template `labels`"
        errors.invalid("spec.template.metadata.labels", text, detail)
    return True


def _validate_generated_selector(job: batch.Job, errors: FieldErrors) -> None:
    """Validate that a Job without `manualSelector` selects its pods by its own name and UID."""
    pod_labels, path = job.spec.template.metadata.labels, "spec.template.metadata.labels"
    wanted = generated_labels(job)
    for key, value in wanted.items():
        if pod_labels.get(key) != value:
            errors.invalid(f"{path}[{key}]", pod_labels.get(key, ""), f"must be '{value}'")
    if not selectors.from_message(job.spec.selector).matches(wanted):
        errors.invalid("spec.selector", "", "`selector` not auto-generated")


def generated_labels(job: batch.Job) -> dict[str, str]:
    """Return the labels generated for a Job's pods, including the legacy unprefixed ones."""
    meta = job.metadata
    uid, name = str(meta.uid), str(meta.name)
    return {"controller-uid": uid, UID_LABEL: uid, "job-name": name, NAME_LABEL: name}


def validate_job_update(old: batch.Job, new: batch.Job, errors: FieldErrors) -> None:
    """Reject changes to a Job's immutable fields and its pod template.

    `completions` may change only in an Indexed Job, together with `parallelism`. The template's
    metadata, scheduling fields and container resources may change while the Job is suspended and
    has no active pods.
    """
    for field in IMMUTABLE_FIELDS:
        if getattr(old.spec, field) != getattr(new.spec, field):
            errors.invalid(f"spec.{field}", "", IMMUTABLE)
    if old.spec.completions != new.spec.completions and not (
        new.spec.completionMode == "Indexed" and new.spec.completions == new.spec.parallelism
    ):
        errors.invalid("spec.completions", new.spec.completions, IMMUTABLE)
    templates = [old.spec.template, new.spec.template]
    if _is_template_mutable(old):
        templates = [_without_mutable_fields(template) for template in templates]
    if templates[0] != templates[1]:
        errors.invalid("spec.template", "", IMMUTABLE)


def _is_template_mutable(job: batch.Job) -> bool:
    """Return whether a Job is suspended, and has either never started or stopped all its pods."""
    status = job.status
    has_stopped = not status.HasField("startTime") or any(
        (condition.type, condition.status) == ("Suspended", "True")
        for condition in status.conditions
    )
    return job.spec.suspend and has_stopped and not status.active


def _without_mutable_fields(template: core.PodTemplateSpec) -> core.PodTemplateSpec:
    """Return a copy of a pod template without the fields that may change in a suspended Job."""
    copy = type(template)(spec=template.spec)
    for field in SCHEDULING_FIELDS:
        copy.spec.ClearField(field)  # type: ignore[arg-type]
    for container in (*copy.spec.initContainers, *copy.spec.containers):
        container.ClearField("resources")
    return copy
