"""Reports the missing Secrets and ConfigMaps that users need, and proposes to restore them.

A Backup does not list its objects. The step therefore names the newest backup that may have them,
and the command goes back from there.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from holdfast.api import kinds
from holdfast.api.advice.recovery_steps import RecoveryStep, shell_line
from holdfast.api.crd.objects import content_of
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore.objects import RESTORED_FROM
from holdfast.api.features.gateway import gateway
from holdfast.api.objects import configuration, references
from holdfast.api.objects.pods.sources import SECRETS, source_uses
from holdfast.api.objects.storage import claims
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis.context import DiagnosisContext, format_names
from holdfast.control.planning.diagnosis.result import Diagnosis, hint_of
from holdfast.control.planning.diagnosis.rules import HealthRules

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.core.v1.core_pb2 import PodSpec
    from holdfast.control.cache import CacheEntry


def register(rules: HealthRules) -> None:
    """Extend the rules of the kinds that read Secrets."""
    rules.extend([references.INGRESSES, gateway.GATEWAYS], _add_to_entrance)
    rules.extend(workloads.ROLLING, _add_to_workload)


def restore_steps(
    context: DiagnosisContext,
    namespace: str,
    wanted: Sequence[str],
    needed_since: float = 0.0,
    restored_from: str = "",
) -> list[RecoveryStep]:
    """Return the step that restores some objects, or nothing if no backup can have them.

    `wanted` are values for `--only`. A backup counts if this cluster took it after `needed_since`,
    in Unix seconds, or if it has the name `restored_from`.
    """
    if not wanted or not context.may("list", claims.CLAIMS, namespace):  # as for `backup list`
        return []
    cluster = backups.cluster_uid(context.cluster)
    for backup in context.once(_newest_first):
        name, status = backup.metadata.name, backup.status
        is_recent = status.cluster == cluster and backups.taken_at(backup) >= needed_since
        if (is_recent or name == restored_from) and namespace in ("", *status.namespaces):
            scope = [*(("-n", namespace) if namespace else ()), "--only", ",".join(wanted)]
            command = shell_line("holdfast", "restore", name, "--or-earlier", *scope)
            text = f"find {format_names(wanted)} in the backups, and restore the newest version"
            return [RecoveryStep(text, (command,))]
    return []


def offer_steps(diagnosis: Diagnosis, steps: Sequence[RecoveryStep], *reasons: str) -> None:
    """Put steps that erase nothing first, for any own or inherited problem with these reasons."""
    if not steps:
        return
    for problems in (diagnosis.problems, diagnosis.inherited):
        for index, problem in enumerate(problems):
            if problem.reason in reasons:
                ordered = tuple(dict.fromkeys((*steps, *problem.steps)))
                problems[index] = replace(problem, step=hint_of(steps[0]), steps=ordered)
                diagnosis.hints = [*dict.fromkeys((*map(hint_of, steps), *diagnosis.hints))]


def _newest_first(context: DiagnosisContext) -> list[Backup]:
    stored = (entry.message for entry in context.cluster.list(backups.BACKUPS))
    return sorted(filter(backups.is_usable, stored), key=backups.age_order, reverse=True)


def _missing(
    context: DiagnosisContext, entry: CacheEntry, used: Iterable[tuple[str, str]]
) -> list[str]:
    return [
        f"{kinds.by_resource(resource).singular}/{name}"
        for resource, name in sorted(set(used))
        if context.is_missing(resource, entry.key.namespace, name)
    ]


def _missing_sources(context: DiagnosisContext, entry: CacheEntry, spec: PodSpec) -> list[str]:
    used = ((use.resource, use.name) for use in source_uses(spec) if not use.optional)
    return _missing(context, entry, used)


def _steps_for(
    context: DiagnosisContext, user: CacheEntry, missing: Sequence[str], since: float = 0.0
) -> list[RecoveryStep]:
    meta = user.message.metadata
    since, origin = max(since, meta.creationTimestamp.seconds), meta.annotations.get(RESTORED_FROM)
    return restore_steps(context, meta.namespace, missing, since, origin or "")


def _add_to_entrance(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Propose to restore the certificate of an Ingress or a Gateway, unless an issuer makes it."""
    if not diagnosis.problems or references.asks_for_issuance(entry.message):
        return
    if entry.key.resource == references.INGRESSES:
        names = [tls.secretName for tls in entry.message.spec.tls if tls.secretName]
    else:
        names = [
            reference["name"]
            for listener in content_of(entry.message)["spec"].get("listeners", ())
            for reference in listener.get("tls", {}).get("certificateRefs", ())
            if reference.get("namespace") in (None, entry.key.namespace)
        ]
    steps = _steps_for(context, entry, _missing(context, entry, ((SECRETS, n) for n in names)))
    offer_steps(diagnosis, steps, "InvalidCertificate", "InvalidCertificateRef")


def _add_to_workload(context: DiagnosisContext, entry: CacheEntry, diagnosis: Diagnosis) -> None:
    """Report a workload whose pods run but could not start again, or advise one whose pods wait."""
    for problem in diagnosis.inherited:
        if problem.pod is not None and problem.pod.message.spec.nodeName and not problem.origins:
            missing = _missing_sources(context, entry, problem.pod.message.spec)
            # A release after the backup may name an object that has never existed.
            writes = (e for e in entry.message.metadata.managedFields if not e.subresource)
            changed_at = max((write.time.seconds for write in writes), default=0)
            offer_steps(diagnosis, _steps_for(context, entry, missing, changed_at), problem.reason)
    wanted, ready, updated = workloads.pod_counts(entry)
    is_settled = 0 < wanted == ready == updated and not (diagnosis.obstacle() or entry.is_deleting)
    if not is_settled or not context.has_lasted(entry.message.metadata.creationTimestamp.seconds):
        return
    template = configuration.resolved_template(entry.message)
    if template is not None and (missing := _missing_sources(context, entry, template.spec)):
        diagnosis.report(
            "ConfigurationMissing",
            f"its pods run, but cannot start again without the missing {format_names(missing)}",
            "create what is missing, or remove it from the pod template",
            steps=_steps_for(context, entry, missing),
            label="Configuration missing",
            blocks=False,
        )
