"""Decide what takes a release back (I20).

A rollback merges from what the release may have written into the live objects. It can therefore be
planned again at any moment, as a new leader does.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.release_marks import RELEASE
from holdfast.applications.model import (
    changes,
    handovers,
    names,
    objects,
    records,
    renames,
    stored_variables,
)
from holdfast.applications.model.changes import DescribedObject
from holdfast.applications.model.descriptions import image_of
from holdfast.applications.model.records import (
    ObjectChange,
    PlannedStep,
    ReleaseRecord,
    StepPurpose,
)
from holdfast.applications.model.roles import ServiceRole
from holdfast.applications.planner import assets, compilation, copied_assets, transitions

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease, ApplicationService
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.observation import ObservedApplication


class Reversal(NamedTuple):
    """What an application would be if a release were taken back."""

    record: ReleaseRecord | None
    """What would be in effect."""
    trees: dict[ObjectName, Tree | None]
    """The objects that the release may have changed."""


class RollbackPlan(NamedTuple):
    """The result of `plan_rollback`."""

    steps: list[PlannedStep]
    fallback: ReleaseRecord | None
    """What is in effect afterwards. It is the release's own `fallback`, unless images are kept."""


def keepable_services(record: ReleaseRecord) -> frozenset[str]:
    """Return the services whose new image or command a rollback spares once they are ready."""
    if record.fallback is None:
        return frozenset()
    fallback, spec = record.fallback.description.spec, record.description.spec
    renamed = renames.predecessors(fallback, spec)
    earlier = {service.name: _process_of(service) for service in fallback.services}
    return frozenset(
        service.name
        for service in spec.services
        if service.resolvedRole == ServiceRole.DATA
        if earlier.get(renamed.get(service.name, service.name)) not in (None, _process_of(service))
    )


def _process_of(service: ApplicationService) -> object:
    return image_of(service), [*service.entrypoint], [*service.command]


def kept_services(record: ReleaseRecord, ready: Collection[str]) -> list[str]:
    """Return the services that a rollback spares, among the `keepable_services` that were ready.

    Those that share the image of a served one keep it together or not at all. It may well be the
    application's own code, of which two versions must not stay side by side.
    """
    if record.fallback is None:
        return []
    fallback, spec = record.fallback.description.spec, record.description.spec
    renamed = renames.predecessors(fallback, spec)
    earlier = {service.name: image_of(service) for service in fallback.services}
    served = {each.image for each in spec.services if each.HasField("http") or each.routes}
    returning = {
        each.image
        for each in spec.services
        if each.image in served and each.name not in ready
        if earlier.get(renamed.get(each.name, each.name)) not in (None, image_of(each))
    }
    return sorted(s.name for s in spec.services if s.name in ready and s.image not in returning)


def reversal_of(
    record: ReleaseRecord, last_step: int, kept: Collection[str], observed: ObservedApplication
) -> Reversal:
    """Return the reversal of a release that has begun the step `last_step`. Raises ApiError.

    The services in `kept` keep their images and commands.
    """
    begun = records.lasting_changes(record.steps[: last_step + 1])
    unwritten = records.lasting_changes(record.steps[last_step + 1 :])
    trees = changes.taken_back(begun, unwritten, observed.live)
    if (fallback := record.fallback) is None or not (kept := kept_services(record, kept)):
        return Reversal(fallback, trees)
    description = transitions.with_kept_images(fallback.description, record.description, kept)
    return _amended(fallback, trees, description, observed)


def with_passwords(
    reversal: Reversal, passwords: Mapping[str, bytes], observed: ObservedApplication
) -> Reversal:
    """Return a reversal that keeps some stored variables at these values. Raises ApiError."""
    if (fallback := reversal.record) is None or not passwords:
        return reversal
    earlier, trees = fallback.description, dict(reversal.trees)
    if tree := trees.get(key := stored_variables.key_of(earlier.spec)):
        # Only a value that a release has written goes back in the Secret, and never a staged one.
        live = objects.data_of(observed.live.get(key))
        trees[key] = objects.with_data(tree, {name: live.get(name) for name in passwords})
    description = stored_variables.applied(earlier, {**earlier.values.stored, **passwords})
    return _amended(fallback, trees, description, observed)


def _amended(
    fallback: ReleaseRecord,
    trees: dict[ObjectName, Tree | None],
    description: Description,
    observed: ObservedApplication,
) -> Reversal:
    """Return the reversal to another description than that of `fallback`. It changes `trees`."""
    facts = compilation.facts_of(observed, fallback)
    described = compilation.describe_objects(description, [fallback], facts)
    if described.errors:
        return Reversal(fallback, trees)
    for key, each in described.objects.items():
        base, tree = fallback.objects.get(key), trees.get(key, observed.live.get(key))
        if each != base and key[0] not in (names.CLAIM, "Job") and (tree or base is None):
            wanted = DescribedObject(each.tree, base and base.tree)
            trees[key] = changes.update_of(wanted, tree).after
    amended = {**fallback.objects, **described.objects}
    return Reversal(fallback._replace(description=description, objects=amended), trees)


def plan_rollback(
    release: ApplicationRelease, record: ReleaseRecord, observed: ObservedApplication
) -> RollbackPlan:
    """Return what takes back a release whose status says where it has failed. Raises ApiError."""
    status, live = release.status, observed.live
    fallback, trees = reversal_of(record, status.failedStep, status.keptServices, observed)
    # What an interrupted rollback has stopped was not stopped by a user.
    stopped = {
        (item.kind, item.name)
        for step in status.steps[len(record.steps) :]
        for item in step.objects
        if step.purpose == StepPurpose.STOP
    }
    for change in records.lasting_changes(record.steps):
        if change.key in stopped and change.fallback and (tree := trees.get(change.key)):
            trees[change.key] = objects.scaled(tree, change.fallback["spec"].get("replicas", 1))
    if fallback is not None:
        spec, name = fallback.description.spec, release.metadata.name
        trees |= dict(copied_assets.repeated(spec, fallback.objects, trees, observed, name))
    differing = {key for key, tree in trees.items() if tree != live.get(key)}
    begun = {
        change.key for step in record.steps[: status.failedStep + 1] for change in step.changes
    }
    for key, tree in live.items():
        if key[0] == "Deployment" and (
            differing & objects.sources_of(tree).keys()
            or (key in begun and objects.annotations_of(tree).get(RELEASE) == release.metadata.name)
        ):
            differing.add(key)
            trees.setdefault(key, tree)
    reverted = []
    for key in sorted(differing, key=write_order):
        after = trees[key]
        if after is not None and key[0] in names.WORKLOADS:
            after = objects.annotated(after, {RELEASE: release.metadata.name})
        reverted.append(ObjectChange(*key, live.get(key), after, after))
    awaited = [each.key for each in reverted if each.kind in ("Deployment", "Job") and each.after]
    jobs = [*assets.restoring_jobs(record, status.failedStep, trees, live)]
    awaited += (each.key for each in jobs)
    step = PlannedStep(StepPurpose.ROLLOUT, "the release has failed", [*jobs, *reverted], awaited)
    return RollbackPlan(handovers.with_stops([step]), fallback)


def write_order(key: ObjectName) -> tuple[int, str]:
    """Return the position of an object among those that are written together."""
    return [*names.API_VERSIONS].index(key[0]), key[1]
