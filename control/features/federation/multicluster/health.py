"""The health rules of ServiceExports, ServiceImports and the Services derived from them.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.crd.objects import content_of
from holdfast.api.features.federation import multicluster
from holdfast.api.objects import topology
from holdfast.control.cache.indexes import SERVICE
from holdfast.control.features.federation.multicluster import conflicts, exports
from holdfast.control.features.federation.multicluster.membership import cluster_set_of
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.planning.diagnosis.result import Diagnosis
from holdfast.control.planning.diagnosis.rules import HealthRules, ProblemRank
from holdfast.control.planning.diagnosis.services import SLICES
from holdfast.system.text.phrases import format_count

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry


def register(rules: HealthRules) -> None:
    """Add the feature's health rules."""
    rules.add(
        multicluster.EXPORTS,
        diagnose_export,
        configuration=diagnose_configuration,
        rank=ProblemRank.TRAFFIC,
    )
    rules.add(multicluster.IMPORTS, diagnose_import, rank=ProblemRank.TRAFFIC)
    rules.override(
        ["services"], lambda context, entry: bool(_imports_of(context, entry)), _diagnose_derived
    )


def diagnose_export(
    context: DiagnosisContext, entry: CacheEntry, pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report the conditions of a ServiceExport, and examine its Service."""
    content = content_of(entry.message)
    if not content.get("status"):
        diagnosis = diagnose_configuration(context, entry, pods)
        diagnosis.summary = "it has no status yet"
        return diagnosis
    diagnosis = _reported(context, entry, "NotExported", "Not exported as is")
    diagnosis.summary = f"the members can use it as {_dns_name(entry)}"
    if service := context.get("services", entry.key.namespace, entry.key.name):
        diagnosis.related.append(service)
    return diagnosis


def diagnose_configuration(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Return why a ServiceExport would be invalid, or conflict with those of other members."""
    diagnosis, (_, namespace, name) = Diagnosis(), entry.key
    cluster = cluster_set_of(context.cluster).name
    if not cluster:
        diagnosis.note(
            "NotFederated",
            "this cluster is in no federation",
            "join one",
            "holdfast federation --help",
        )
    service = context.cluster.get("services", namespace, name)
    if not context.may_read("services", namespace, name):
        return diagnosis
    if problem := exports.problem_of(name, service.message if service else None):
        diagnosis.note("InvalidExport", problem.message)
    elif service and cluster:
        local = exports.export_service(entry, service.message, (), cluster, ())
        stored = context.by_index(multicluster.EXPORTED_SERVICES, SERVICE, f"{namespace}/{name}")
        copies = [copy.message for copy in stored if copy.key.name != name]
        if conflict := conflicts.conflict_of(conflicts.merge([local.exported, *copies])):
            diagnosis.note("ExportConflict", conflict.message)
        if local.metadata_error:
            diagnosis.note("InvalidMetadata", local.metadata_error)
    return diagnosis


def diagnose_import(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    """Report the conditions of a ServiceImport, and which clusters can take its traffic."""
    _, namespace, name = entry.key
    diagnosis = _reported(context, entry, "NotImported", "Not imported")
    if diagnosis.problems or context.is_brief or not context.may("list", SLICES, namespace):
        diagnosis.summary = f"it has the name {_dns_name(entry)}"
        return diagnosis
    ready: Counter[str] = Counter()
    for item in context.by_index(SLICES, SERVICE, f"{namespace}/{multicluster.derived_name(name)}"):
        cluster = item.message.metadata.labels.get(topology.SOURCE_CLUSTER_LABEL, "")
        ready[cluster] += sum(map(exports.is_ready, item.message.endpoints))
    for cluster in sorted(cluster_set_of(context.cluster).silent & ready.keys()):
        effect = "still get traffic, as there are no others" if ready[cluster] else "get no traffic"
        diagnosis.note(
            "ClusterSilent",
            f"the cluster {cluster} is silent, and its endpoints {effect}",
            "see why it does not answer",
            f"holdfast why federationmember {cluster}",
        )
    if not ready.total():
        diagnosis.note(
            "NoEndpoints",
            "no exporting cluster has a ready endpoint in its pod ranges",
            "examine the export in each of those clusters",
            f"holdfast why serviceexport {name} -n {namespace}",
        )
    counts = [
        f"{format_count(count, 'ready endpoint')} in {cluster}"
        for cluster, count in sorted(ready.items())
    ]
    diagnosis.summary = f"{_dns_name(entry)} has {', '.join(counts) or 'no endpoints'}"
    return diagnosis


def _dns_name(entry: CacheEntry) -> str:
    return f"{entry.key.name}.{entry.key.namespace}.svc.{multicluster.DOMAIN}"


def _reported(context: DiagnosisContext, entry: CacheEntry, reason: str, label: str) -> Diagnosis:
    diagnosis = Diagnosis()
    state = context.lasting_after(entry.message.metadata.creationTimestamp.seconds)
    for cause in multicluster.problems(content_of(entry.message)):
        diagnosis.report(reason, cause, state=state, label=label, blocks=False)
    return diagnosis


def _imports_of(context: DiagnosisContext, service: CacheEntry) -> list[CacheEntry]:
    name = multicluster.import_name(service.message)
    entry = context.get(multicluster.IMPORTS, service.key.namespace, name) if name else None
    return [entry] if entry else []


def _diagnose_derived(
    context: DiagnosisContext, entry: CacheEntry, _pods: Sequence[CacheEntry]
) -> Diagnosis:
    imports = _imports_of(context, entry)
    return Diagnosis(related=imports, summary=f"it serves the ServiceImport {imports[0].key.name}")
