"""The health rules of what stands in the way of requests: webhooks, policies and APIServices.

A webhook or a policy that denies a user's write does its job, and has no problem.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.crd.definitions import CRD_RESOURCE
from holdfast.api.errors import ApiError
from holdfast.api.objects import readiness
from holdfast.control.planning import event_history, workloads
from holdfast.control.planning.diagnosis import generic, pod_states
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.registry.admission.history import (
    RETRY_S_MAX,
    AdmissionHistory,
    FailureStreak,
    conversion_id,
    fails_closed,
    webhook_id,
)
from holdfast.control.store.commands import Key

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry

_GROUP, _TYPES = "admissionregistration.k8s.io", ("mutating", "validating")
CONFIGURATIONS = tuple(f"{name}webhookconfigurations.{_GROUP}" for name in _TYPES)
BINDINGS = {
    f"{name}admissionpolicybindings.{_GROUP}": f"{name}admissionpolicies.{_GROUP}"
    for name in _TYPES
}
"""The resource of the policies for each resource of bindings."""
FAILING_S = 25.0
"""The time from the first failure to the one that makes a problem."""
ATTEMPTS_MIN = 3
_GUARD_NAME = re.compile(r"""(?:calling|admission) webhook "([^"]+)"|with binding '([^']+)'""")


def diagnose_webhooks(context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Report the fail-closed webhooks of a configuration that cannot be called."""
    diagnosis = generic.diagnose(context, entry)
    if (history := context.find(AdmissionHistory)) is None:
        return diagnosis
    failing: dict[str, FailureStreak] = {}
    origins: list[Key] = []
    for spec in filter(fails_closed, entry.message.Webhooks):
        key, service = webhook_id(entry.key, spec.name), spec.clientConfig.service
        streak = history.probes.get(key) or history.calls.get(key)
        if key not in history.probes:
            diagnosis.unmeasured = f'its webhook "{spec.name}" has not been tried yet'
        if streak is None or not (history.probes.get(key) or _persists(streak)):
            continue
        servers = context.once(_unready_servers, service.namespace, service.name)
        is_current = context.now < streak.last_at + event_history.RECENT_S
        if is_current and _persists(streak, pod_states.START_S if servers else FAILING_S):
            failing[spec.name] = streak
            origins += servers
        else:
            text = f'the last attempt to reach its webhook "{spec.name}" failed: {streak.error}'
            diagnosis.unmeasured = text
    if failing:
        name, streak = next(iter(failing.items()))
        patch = {"webhooks": [{"name": each, "failurePolicy": "Ignore"} for each in failing]}
        text = "let writes skip the webhook, unchecked, whenever it fails"
        diagnosis.report(
            "WebhookFailing",
            f'the writes that match its webhook "{name}" are rejected, because it cannot be '
            f"called: {streak.error}",
            "if you still need the webhook, bring its server back",
            steps=[_patch_step(context, entry, text, patch), _deletion_step(context, entry)],
            since=streak.first_at,
            origins=tuple(origins),
            blocks=False,
        )
    else:
        _check_denials(context, entry, [_deletion_step(context, entry)], diagnosis)
    return diagnosis


def diagnose_binding(context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Report a policy's binding that lacks its parameters, or denies the cluster's own writes."""
    diagnosis, steps = generic.diagnose(context, entry), [_deletion_step(context, entry)]
    if missing := _missing_parameters(context, entry):
        diagnosis.report(
            "PolicyParametersMissing",
            f"the writes that match it are rejected, because {missing} does not exist",
            f"if you still need the policy, create {missing}",
            steps=steps,
            state=context.lasting_after(entry.message.metadata.creationTimestamp.seconds),
            blocks=False,
        )
    elif "Deny" in getattr(entry.message.spec, "validationActions", ()):
        patch = {"spec": {"validationActions": ["Warn", "Audit"]}}
        steps.append(_patch_step(context, entry, "let it only warn, about all writes", patch))
        _check_denials(context, entry, steps, diagnosis)
    return diagnosis


def diagnose_api_service(context: DiagnosisContext, entry: CacheEntry, _pods: object) -> Diagnosis:
    """Report an aggregated API that stays unavailable, for which namespace deletions wait."""
    diagnosis, service = generic.diagnose(context, entry), entry.message.spec.service
    available = readiness.condition(entry.message.status.conditions, "Available")
    if available is None or available.status == "True":
        return diagnosis
    servers = _unready_servers(context, service.namespace, service.name)
    since = available.lastTransitionTime.seconds
    if context.has_lasted(since, pod_states.START_S if servers else 2 * FAILING_S):
        diagnosis.report(
            "APIServiceUnavailable",
            f"requests for its API fail: {available.message}",
            "if you still need the API, bring its server back",
            steps=[_deletion_step(context, entry)],
            since=since,
            origins=servers,
            blocks=False,
        )
    return diagnosis


def diagnose_conversions(context: DiagnosisContext) -> dict[str, Diagnosis]:
    """Report each custom resource whose conversion webhook cannot be reached, under its name."""
    history = context.find(AdmissionHistory)
    found: dict[str, Diagnosis] = {}
    if history:
        for resource in history.probed_conversions():
            if entry := context.get(CRD_RESOURCE, "", resource):
                add_conversion(context, entry, found.setdefault(resource, Diagnosis()))
    return found


def add_conversion(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report a CustomResourceDefinition whose conversion webhook cannot be reached."""
    history, resource = context.find(AdmissionHistory), entry.key.name
    if history is None or (streak := history.probes.get(conversion_id(resource))) is None:
        return
    service = entry.message.spec.conversion.webhook.clientConfig.service
    servers = context.once(_unready_servers, service.namespace, service.name)
    if not _persists(streak, pod_states.START_S if servers else FAILING_S):
        diagnosis.unmeasured = f"the last attempt to reach its webhook failed: {streak.error}"
        return
    deletion = _deletion_step(context, entry)
    diagnosis.report(
        "ConversionFailing",
        f"requests for {resource} fail unless they use an object's stored version, because the "
        f"conversion webhook cannot be called: {streak.error}",
        "if you still need these objects, bring the webhook's server back",
        steps=[replace(deletion, erases=f"{deletion.erases} and all of its objects")],
        since=streak.first_at,
        origins=servers,
        blocks=False,
    )


def add_origins(context: DiagnosisContext, subject: Key, diagnosis: Diagnosis) -> None:
    """Attribute each problem that quotes an error of admission to its webhook or binding.

    Statuses and Events keep only the text of such an error, which is in Kubernetes' words.
    """
    guards = context.once(_guards_by_name)
    if not guards:
        return
    for problems in (diagnosis.problems, diagnosis.inherited):
        for index, problem in enumerate(problems):
            names = _GUARD_NAME.findall(problem.cause)
            if keys := [key for name in names for key in guards.get(name, ()) if key != subject]:
                problems[index] = replace(problem, origins=(*keys, *problem.origins))


def _guards_by_name(context: DiagnosisContext) -> dict[tuple[str, str], list[Key]]:
    """Return the configurations and bindings, by the groups of `_GUARD_NAME` that name them."""
    guards: dict[tuple[str, str], list[Key]] = {}
    for resource in CONFIGURATIONS:
        for entry in context.list(resource):
            for spec in entry.message.Webhooks:
                guards.setdefault((spec.name, ""), []).append(entry.key)
    for resource in BINDINGS:
        for entry in context.list(resource):
            guards.setdefault(("", entry.key.name), []).append(entry.key)
    return guards


def _persists(streak: FailureStreak, duration_s: float = FAILING_S) -> bool:
    return streak.attempts >= ATTEMPTS_MIN and streak.last_at >= streak.first_at + duration_s


def _unready_servers(context: DiagnosisContext, namespace: str, name: str) -> tuple[Key, ...]:
    """Return the workloads behind a Service that want pods, and have no ready one."""
    service = context.cluster.get("services", namespace, name)
    if service is None or not service.message.spec.selector:
        return ()
    selected = context.selected_workloads(namespace, dict(service.message.spec.selector))
    counts = {entry.key: workloads.pod_counts(entry) for entry in selected}
    return tuple(key for key, (wanted, ready, _) in counts.items() if wanted and not ready)


def _check_denials(
    context: DiagnosisContext,
    entry: CacheEntry,
    steps: Sequence[RecoveryStep],
    diagnosis: Diagnosis,
) -> None:
    history = context.find(AdmissionHistory)
    if not history:
        return
    denials = [
        (streak, write)
        for write, streak in history.denials.items()
        if write.guard == entry.key
        and _persists(streak)
        and context.now < streak.last_at + RETRY_S_MAX
    ]
    if not denials:
        return
    streak, write = min(denials)
    error = f": {streak.error}" if context.may_read(*write.target) else ""
    diagnosis.report(
        "SystemWritesDenied",
        f"it keeps denying what {write.caller} writes to {write.target.resource}{error}",
        f"exempt the user {write.caller} with a matchCondition",
        steps=steps,
        since=streak.first_at,
        blocks=False,
    )


def _missing_parameters(context: DiagnosisContext, entry: CacheEntry) -> str:
    """Return the name of what a binding needs for every write and does not find, or ""."""
    binding = entry.message.spec
    policy = context.get(BINDINGS[entry.key.resource], "", binding.policyName)
    if policy is None or not binding.HasField("paramRef"):
        return ""
    spec, reference = policy.message.spec, binding.paramRef
    if spec.failurePolicy == "Ignore" or not spec.HasField("paramKind"):
        return ""
    try:
        kind = served_kinds.by_kind(context.cluster, spec.paramKind.apiVersion, spec.paramKind.kind)
    except ApiError:
        return f"the kind {spec.paramKind.kind}"
    is_fixed = reference.name and (reference.namespace or not kind.namespaced)
    is_needed = is_fixed and reference.parameterNotFoundAction != "Allow"
    if is_needed and context.is_missing(kind.resource, reference.namespace, reference.name):
        return f"the {kind.kind} " + f"{reference.namespace}/{reference.name}".removeprefix("/")
    return ""


def _patch_step(
    context: DiagnosisContext, entry: CacheEntry, text: str, patch: object
) -> RecoveryStep:
    argument = json.dumps(patch, separators=(",", ":"))
    command = shell_line("holdfast", "patch", context.object_name(entry), "-p", argument)
    return RecoveryStep(text, (command,))


def _deletion_step(context: DiagnosisContext, entry: CacheEntry) -> RecoveryStep:
    name = context.object_name(entry)
    command = shell_line("holdfast", "delete", name)
    return RecoveryStep("if you no longer need it, delete it", (command,), erases=name)
