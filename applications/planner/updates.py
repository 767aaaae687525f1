"""Decide what a release makes of one described object, under the policy of its service.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.objects import slots
from holdfast.api.objects.release_marks import DESCRIBED, RECREATED_BY
from holdfast.api.objects.run_states import RunEvent
from holdfast.applications.model import changes, descriptions, objects, stops
from holdfast.applications.model.changes import DescribedObject
from holdfast.applications.model.merge import AllFields
from holdfast.applications.model.names import WORKLOADS
from holdfast.applications.planner import failures, replaced_edits
from holdfast.applications.planner.policies import ReplicaPolicy, StartPolicy

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import RecordedObject
    from holdfast.applications.planner.inputs import PlanInputs


class UpdatedObject(NamedTuple):
    """The result of `update`."""

    tree: Tree
    """The object after the release. For a Job that is left alone, it is the live tree itself."""
    warnings: Sequence[str] = ()
    """What the author should know about it."""


def update(inputs: PlanInputs, key: ObjectName, described: RecordedObject) -> UpdatedObject:
    """Return what an object becomes, whether it exists or not. Raises ApiError."""
    policy = inputs.policy
    after, warnings = _merge_with_stop(inputs, key, described)
    after = replaced_edits.without(after, key, described, policy)
    if policy.restores_data:
        after = _without_pods(after)
    is_recreated = policy.of(described.service).is_recreated and key[0] in ("Deployment", "Job")
    if is_recreated and key in inputs.live:
        after = objects.with_pod_annotation(after, RECREATED_BY, inputs.release)
    return UpdatedObject(after, warnings)


def _merge_with_stop(
    inputs: PlanInputs, key: ObjectName, described: RecordedObject
) -> UpdatedObject:
    """Merge into a stopped workload as if it ran, and then apply the service's start policy."""
    live, policy = inputs.live.get(key), inputs.policy.of(described.service)
    layout = inputs.state_layout
    count = None if key[0] == "Job" else stops.remembered(live)
    running = live
    if live is not None and count is not None:
        running = stops.with_pods(live, count or described.tree["spec"].get("replicas", 1))
    after, warnings = _merge(inputs, key, described, running)
    if key[0] in WORKLOADS and policy.start in (StartPolicy.CREATED, StartPolicy.DORMANT):
        is_dormant = policy.start is StartPolicy.DORMANT
        return UpdatedObject(stops.unstarted(after, live, layout, is_dormant=is_dormant), warnings)
    if count is None:
        return UpdatedObject(after, warnings)
    if policy.start is StartPolicy.ALWAYS:
        return UpdatedObject(stops.after(after, RunEvent.START, layout), warnings)
    if policy.is_selected:
        name = descriptions.service_of(inputs.spec, described.service).process or described.service
        warnings = [*warnings, f"{name} stays stopped: holdfast app start {name} {inputs.flags}"]
    replicas = count and after["spec"].get("replicas", 1)
    return UpdatedObject(stops.stopped(after, replicas, layout), warnings)


def _merge(
    inputs: PlanInputs, key: ObjectName, described: RecordedObject, live: Tree | None
) -> UpdatedObject:
    """Merge the difference between an object's base and its description into `live`."""
    wanted = DescribedObject(described.tree, _base_of(inputs, key, described, live), stated=())
    if live is not None and _leaves_nodes(live, described.tree):
        live = objects.scaled(live, described.tree["spec"]["replicas"])
    if inputs.policy.of(described.service).is_restated:
        return _merge_restated(inputs, key, described.service, wanted, live)
    if live is not None and key[0] == "Job":
        return UpdatedObject(live)
    if inputs.policy.resumes and key[0] == "Deployment" and not objects.has_pods(live):
        wanted = wanted._replace(forced=("replicas",))  # The failed release has stopped it.
    return UpdatedObject(changes.update_of(wanted, live).after)


def _leaves_nodes(live: Tree, wanted: Tree) -> bool:
    """Return whether a Deployment's replicas have followed its nodes, and no longer will."""
    old, new = (
        slots.kind_in(objects.annotations_of(objects.template_of(t))) for t in (live, wanted)
    )
    return old is slots.SlotKind.PER_NODE and new is not old and objects.has_pods(live)


def _base_of(
    inputs: PlanInputs, key: ObjectName, described: RecordedObject, live: Tree | None
) -> Tree | None:
    """Return the manifest from which the live object differs by its edits, if that is known."""
    if key in inputs.unwritten and DESCRIBED not in objects.annotations_of(live or {}):
        return None  # What the object lacks of it was not removed by an edit.
    base = described if inputs.policy.adopts_objects else inputs.bases.get(key)
    return None if base is None else base.tree


def _merge_restated(
    inputs: PlanInputs, key: ObjectName, service: str, wanted: DescribedObject, live: Tree | None
) -> UpdatedObject:
    """Merge an object that the request itself describes, and report the edits that conflict."""
    release, policy = inputs.policy, inputs.policy.of(service)
    if live is not None and failures.lost_replicas(live):
        live = failures.revived(live, inputs.state_layout)
    is_deployment = key[0] == "Deployment"
    sets_replicas = is_deployment and live is not None and _sets_replicas(policy.replicas, live)
    forced = ("image", "replicas") if sets_replicas else ("image",)
    wanted = wanted._replace(
        forced=AllFields() if release.forces_conflicts else forced,
        stated=AllFields() if key[0] == "Secret" else release.stated_fields,
        defaults=_default_paths(inputs.spec, service),
    )
    after, conflicts = changes.update_of(wanted, live)
    warnings = []
    if is_deployment and policy.needs_pods and not objects.has_pods(after):
        warnings.append("the site is scaled to 0 pods: give --replicas to start it")
    if sets_replicas:
        conflicts = [conflict for conflict in conflicts if conflict.path != "spec.replicas"]
    return UpdatedObject(after, warnings + changes.describe_conflicts(key, conflicts))


def _sets_replicas(policy: ReplicaPolicy, live: Tree) -> bool:
    """Return whether a Deployment gets the described number of pods, even if that is not new."""
    if policy is ReplicaPolicy.IF_EMPTY:
        return not objects.has_pods(live)
    return policy is ReplicaPolicy.ALWAYS


def _default_paths(spec: ApplicationSpec, service: str) -> list[str]:
    """Return the paths in a service's objects that its description says nothing about."""
    compression = f"metadata.annotations.{COMPRESSION_ANNOTATION}"
    is_counted = service and descriptions.service_of(spec, service).HasField("replicas")
    return [compression] if is_counted else [compression, "spec.replicas"]


def _without_pods(tree: Tree) -> Tree:
    """Return a Deployment that is scaled to 0, a suspended CronJob, or else the object itself."""
    if tree["kind"] == "CronJob":
        return tree | {"spec": tree["spec"] | {"suspend": True}}
    return objects.scaled(tree, 0) if tree["kind"] == "Deployment" else tree
