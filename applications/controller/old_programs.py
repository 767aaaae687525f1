"""Refuses a release whose new pods need volume fills, while release 0.5.0 could get those pods.

Its scheduler and its agents ignore the request, so a pod would start on an empty volume.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from holdfast.api import release
from holdfast.api.objects.pods import runtime_options, volume_fills
from holdfast.applications.controller import candidates
from holdfast.applications.model import objects
from holdfast.control.store import formats

if TYPE_CHECKING:
    from holdfast.applications.controller.candidates import CandidateObject, ReleaseCandidate
    from holdfast.control.controllers.reconcile import ClusterView


def errors(view: ClusterView, candidate: ReleaseCandidate) -> Iterator[str]:
    """Yield a line for each workload that must wait for an upgrade."""
    for each in candidate.objects:
        annotations = objects.annotations_of(objects.template_of(each.change.after))
        is_new = each.is_workload and each.is_written and candidates.changes_template(each.change)
        needs_fill = is_new and any(map(runtime_options.is_fill, annotations))
        if needs_fill and (reason := _obstacle(view, candidate.namespace, each)):
            yield f"{candidate.subject_of(each)}: {reason}"


def _obstacle(view: ClusterView, namespace: str, workload: CandidateObject) -> str:
    if formats.in_view(view) < release.VOLUME_FILLS:
        return (
            f"new pods with a volume need data format {release.VOLUME_FILLS}: complete the"
            " cluster's upgrade, and run `holdfast upgrade finish`"
        )
    if not objects.claims_of(workload.change.after):
        return ""
    # The old pod would stop, and its volume would keep the new one from every other node.
    for pod in candidates.active_pods(view, namespace, workload.change.key):
        node = view.get("nodes", "", pod.spec.nodeName)
        if node and volume_fills.FEATURE not in node.message.status.declaredFeatures:
            return f"its volumes are in use on {pod.spec.nodeName}: upgrade that node first"
    return ""
