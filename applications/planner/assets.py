"""Plan the updates that keep a volume's assets at the code's version, in both directions.

A release updates them just before it writes the workload whose image has them, and so after a
release command. A rollback updates them together with its other changes.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects.pods.volume_fills import EARLIER_IMAGES_MAX
from holdfast.applications.compiler import asset_jobs
from holdfast.applications.model import asset_folders, descriptions, objects, records
from holdfast.applications.model.asset_folders import SourceMount
from holdfast.applications.model.names import CLAIM
from holdfast.applications.model.records import ObjectChange, PlannedStep, StepPurpose
from holdfast.applications.model.roles import ServiceRole, VolumeUse
from holdfast.applications.planner.inputs import running_spec

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec, ApplicationVolume
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import ReleaseRecord
    from holdfast.applications.planner.inputs import PlanInputs


def with_updates(
    inputs: PlanInputs, record: ReleaseRecord, steps: Sequence[PlannedStep]
) -> list[PlannedStep]:
    """Return a release's steps, with one more for each source of assets that has another image.

    A new volume needs none, because its first pod fills it, unless that may be another image's.
    """
    if not inputs.policy.updates_assets:
        return [*steps]
    spec, running, result = inputs.spec, running_spec(inputs.basis), [*steps]
    current = [running, *([record.fallback.description.spec] if record.fallback else ())]
    created = {each.key for each in records.lasting_changes(steps) if each.before is None}
    planned = {**inputs.live, **{each.key: each.after for each in records.lasting_changes(steps)}}
    for source in _asset_sources(spec):
        key, volume = descriptions.workload_of(spec, source.service), source.mount.volume
        old = _counterpart(running, source)
        is_current = old and _image_of(old) == _image_of(source) and volume in _assets(running)
        workload = _workload_in(record, key, planned)
        is_new = (CLAIM, volume) in created
        is_needed = asset_folders.has_rival(spec, source) if is_new else not is_current
        if workload is None or not is_needed:
            continue
        kept = _earlier_images(current, source)
        older = _earlier_images((each.status.spec for each in inputs.basis.history), source)
        older = [each for each in older if each not in kept][: EARLIER_IMAGES_MAX - len(kept)]
        job = _job(spec, source, workload, kept, older)
        cause = f"the volume {volume} gets the assets of {source.service.name}"
        step = PlannedStep(StepPurpose.ASSETS, cause, [job], [job.key])
        if is_new:
            result = _with_claims_first(result)
        result.insert(1 if is_new else _position(result, source, key), step)
    return result


def restoring_jobs(
    record: ReleaseRecord, last_step: int, trees: Mapping[ObjectName, Tree | None], live: LiveTrees
) -> Iterator[ObjectChange]:
    """Yield the Jobs that take assets back. `trees` has the objects that the rollback restores.

    They may also have been updated by a release from which this one has taken over.
    """
    if record.fallback is None:
        return
    spec, earlier = record.description.spec, record.fallback.description.spec
    begun = {change.name for step in record.steps[: last_step + 1] for change in step.changes}
    for failed in _asset_sources(spec):
        if (source := _counterpart(earlier, failed)) is None:
            continue
        key = descriptions.workload_of(earlier, source.service)
        workload, present = _workload_in(record.fallback, key, {**live, **trees}), live.get(key)
        is_changed = present is not None and _images_in(workload) != _images_in(present)
        if workload is not None and (is_changed or asset_jobs.job_name(failed.mount) in begun):
            yield _job(earlier, source, workload, _earlier_images([spec], source))


def problems(inputs: PlanInputs) -> Iterator[str]:
    """Yield a sentence for each volume whose use its author must state, or has stated in vain."""
    spec, running = inputs.spec, running_spec(inputs.basis)
    for volume in spec.volumes:
        sources, subject = _sources(spec, volume), f'the volume "{volume.name}"'
        is_mounted = any(m.volume == volume.name for each in spec.services for m in each.mounts)
        if volume.use == VolumeUse.ASSETS and is_mounted and not sources:
            yield (
                f"{subject}: x-holdfast.use: assets needs a volume of the cluster that a service"
                " mounts without nocopy"
            )
        if volume.use or volume.resolvedUse == VolumeUse.ASSETS:
            continue
        for source in (each for each in sources if each.service.resolvedRole == ServiceRole.CODE):
            old = _counterpart(running, source)
            before, after = old and old.folder, source.folder
            is_changed = before and after and after.digest not in ("", before.digest)
            if is_changed and asset_folders.has_readers(spec, volume, source):
                yield (
                    f"{subject}: the image of {source.service.name} has other files at"
                    f" {source.mount.path} than before, and it is not clear whether the volume"
                    " should get them. Under volumes, give it `x-holdfast: {use: assets}` if each"
                    " release should update them, or"
                    f" `x-holdfast: {{use: {volume.resolvedUse.lower()}}}` to leave it as it is."
                )


def _workload_in(
    record: ReleaseRecord, key: ObjectName, trees: Mapping[ObjectName, Tree | None]
) -> Tree | None:
    """Return a record's workload. The Job in `trees` stays as it ran after a rollback or undo."""
    described = record.objects.get(key)
    return described.tree if described and key[0] == "Job" else trees.get(key)


def _assets(spec: ApplicationSpec) -> dict[str, ApplicationVolume]:
    return {each.name: each for each in spec.volumes if each.resolvedUse == VolumeUse.ASSETS}


def _sources(spec: ApplicationSpec, volume: ApplicationVolume) -> list[SourceMount]:
    code = {each.name for each in spec.services if each.resolvedRole == ServiceRole.CODE}
    return asset_folders.sources_of(spec, volume, code)


def _asset_sources(spec: ApplicationSpec) -> Iterator[SourceMount]:
    for volume in _assets(spec).values():
        yield from (each for each in _sources(spec, volume) if not each.is_empty)


def _counterpart(other: ApplicationSpec, source: SourceMount) -> SourceMount | None:
    """Return the source of the same files in another release, whatever its service is called."""
    volumes = (each for each in other.volumes if each.name == source.mount.volume)
    found = (each for volume in volumes for each in _sources(other, volume))
    return next((each for each in found if each.mount.subPath == source.mount.subPath), None)


def _image_of(source: SourceMount) -> tuple[str, str]:
    resolved = source.service.resolvedImage
    return resolved.reference or source.service.image, resolved.digest


def _earlier_images(specs: Iterable[ApplicationSpec], source: SourceMount) -> list[str]:
    """Return the other images that a source has had. Only a digest names one whose tag moved."""
    new = _image_of(source)
    found = (_image_of(old) for spec in specs if (old := _counterpart(spec, source)))
    named = (digest if name == new[0] else name for name, digest in found if (name, digest) != new)
    return [*dict.fromkeys(filter(None, named))]


def _images_in(workload: Tree | None) -> list[str]:
    return [each.get("image", "") for each in objects.containers_of(workload)]


def _job(
    spec: ApplicationSpec,
    source: SourceMount,
    workload: Tree,
    kept: Sequence[str],
    older: Sequence[str] = (),
) -> ObjectChange:
    container = descriptions.container_name(spec, source.service.name)
    job = asset_jobs.asset_job(objects.message_of(workload), container, source.mount, kept, older)
    return ObjectChange("Job", job.metadata.name, None, objects.tree_of(job), None)


def _with_claims_first(steps: Sequence[PlannedStep]) -> list[PlannedStep]:
    """Return the steps after one of its own for the claims."""
    claims = [each for step in steps for each in step.changes if each.kind == CLAIM]
    first = PlannedStep(StepPurpose.PREPARE, "the assets need their volume", claims, ())
    if steps[0] == first:
        return [*steps]
    rest = (s._replace(changes=[each for each in s.changes if each.kind != CLAIM]) for s in steps)
    return [first, *rest]


def _position(steps: Sequence[PlannedStep], source: SourceMount, workload: ObjectName) -> int:
    """Return the first step that needs the new files. A command does if they are its program."""
    has_program = bool(source.folder and source.folder.hasProgram)
    return next(
        index
        for index, step in enumerate(steps)
        if step.purpose is StepPurpose.ROLLOUT
        or (step.purpose is StepPurpose.COMMAND and has_program)
        or any(change.key == workload for change in step.changes)
    )
