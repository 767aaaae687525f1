"""Finds mistakes for `holdfast plan`: objects that the API accepts but that will not work.

Examples are a Service whose selector matches no pod, and a pod that needs a missing Secret. The
checks are those of `holdfast why` and of the API server's warnings. They run on the copy of the
cluster's state on which the change was simulated.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from holdfast.api.objects import references
from holdfast.api.objects.storage import claims
from holdfast.control.controllers.statefulset import members
from holdfast.control.planning import workloads
from holdfast.control.planning.diagnosis import table
from holdfast.control.registry.reference_warnings import ReferenceChecker
from holdfast.control.timeslice import Slices, collect

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry
    from holdfast.control.planning.diagnosis.context import DiagnosisContext
    from holdfast.control.planning.simulation.outcome import WorkloadKey


async def find_mistakes(
    context: DiagnosisContext, written_keys: Iterable[WorkloadKey]
) -> list[str]:
    """Return one sentence for each object with mistakes, starting with the object's name.

    `written_keys` holds the keys of the objects that the planned change writes.
    """
    mistakes, slices = [], Slices()
    checker = ReferenceChecker(context.cluster, context.may)
    for entry in _entries_to_check(context, written_keys):
        await slices.pause()
        problems = []
        if entry.key.resource in references.POD_SOURCES:  # their simulated pods start regardless
            # A StatefulSet's claims get a diagnosis of their own.
            problems = checker.problems(*entry.key[:2], entry.message, ignored=claims.CLASSES)
        examination = table.examination_of(context, entry)
        if examination.configuration is not None:
            pods = await collect(examination.pods(context, entry), slices)
            problems += examination.configuration(context, entry, pods).causes
        if problems:
            mistakes.append(f"{context.object_name(entry)}: {'; '.join(problems)}")
    return [*dict.fromkeys(mistakes)]


def _entries_to_check(
    context: DiagnosisContext, written_keys: Iterable[WorkloadKey]
) -> Iterator[CacheEntry]:
    """Yield the written objects and, as a sample, the claims of each StatefulSet's first pod."""
    for workload in written_keys:
        entry = context.get(*workload)
        if entry is None:
            continue
        yield entry
        if workload.resource == workloads.STATEFUL_SETS:
            spec = entry.message.spec
            for template in spec.volumeClaimTemplates:
                name = members.claim_name(
                    entry.message, template.metadata.name, spec.ordinals.start
                )
                if (claim := context.get(claims.CLAIMS, workload.namespace, name)) is not None:
                    yield claim
