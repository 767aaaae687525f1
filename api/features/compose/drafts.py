"""Compare an application's generated objects with the live ones, and draft its next release.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from holdfast.api.features.compose import (
    blanks,
    conversion,
    copies,
    errors,
    names,
    one_off,
    shared_pods,
    steps,
    volumes,
)
from holdfast.api.features.compose.context import ComposeConversion, ConvertOptions, Tree
from holdfast.api.features.compose.loader import ProjectFiles
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.gateway.gateway import COMPRESSION_ANNOTATION
from holdfast.api.features.releases import changes, handovers, objects, records
from holdfast.api.features.releases.changes import DescribedObject, LiveTrees
from holdfast.api.features.releases.merge import AllFields
from holdfast.api.features.releases.planner import ReleaseDraft
from holdfast.api.features.releases.records import ObjectChange, ObjectName
from holdfast.api.objects import image_volumes, rollouts


class DraftOptions(NamedTuple):
    """What the user has said about a release, apart from the application's description."""

    summary: str = "deploy"
    commit: str = ""
    allows_detach: bool = False
    forces_conflicts: bool = False
    """Whether the description replaces the edits that contradict it."""


def with_live_settings(options: ConvertOptions, live: LiveTrees) -> ConvertOptions:
    """Return the options with what earlier releases have decided."""
    deployments = {name: tree for (kind, name), tree in live.items() if kind == "Deployment"}
    claims = {name: tree["spec"] for (kind, name), tree in live.items() if kind == records.CLAIM}
    return replace(
        options,
        claim_sizes={
            name: spec["resources"]["requests"]["storage"] for name, spec in claims.items()
        },
        shared_claims={
            name: spec.get("storageClassName", "")
            for name, spec in claims.items()
            if "ReadWriteMany" in spec["accessModes"]
        },
        secrets={name for kind, name in live if kind == "Secret"},
        ports={name: port for name, tree in deployments.items() if (port := http_port(tree))},
        deadlines={
            name: objects.annotations_of(tree).get(rollouts.PROGRESS_DEADLINE, "")
            for name, tree in deployments.items()
        },
    )


def host_paths(live: LiveTrees) -> set[str]:
    """Return the paths of nodes that an application's workloads mount."""
    specs = (objects.template_of(tree).get("spec", {}) for tree in live.values())
    volumes = (volume for spec in specs for volume in spec.get("volumes", ()))
    return {volume["hostPath"]["path"] for volume in volumes if "hostPath" in volume}


def http_port(workload: Tree) -> int | None:
    """Return the port that the gateway serves, or None."""
    ports = one_off.main_container(workload).get("ports", ())
    return next((p["containerPort"] for p in ports if p.get("name") == names.HTTP_PORT_NAME), None)


def convert_project(
    project: ComposeProject,
    selected: Sequence[str],
    options: ConvertOptions,
    files: ProjectFiles,
    live: LiveTrees,
) -> ComposeConversion:
    """Convert a project with its variables in Secrets. Raises ApiError.

    A workload that still has them in its template keeps them there until its pods are replaced for
    another reason, so that taking a project over restarts nothing.
    """
    inline: set[str] = set()
    candidates = [
        key
        for key, tree in live.items()
        if key[0] in ("Deployment", "Job") and not _reads_variables(tree)
    ]
    if candidates:
        plain = conversion.convert(project, selected, options, files).objects
        inline = {
            key[1] for key in candidates if key in plain and _keeps_pods(plain[key], live[key])
        }
    moved = {
        name for name in project.services if names.object_name(project.pod_of(name)) not in inline
    }
    return conversion.convert(project, selected, replace(options, secret_variables=moved), files)


def draft(
    converted: ComposeConversion,
    described: Iterable[DescribedObject],
    removed: Collection[ObjectName],
    live: LiveTrees,
    options: DraftOptions,
) -> ReleaseDraft:
    """Return the release that takes the live objects to a description. Raises ApiError."""
    wanted: list[ObjectChange] = []
    warnings: list[str] = []
    for each in described:
        key = each.manifest["kind"], each.manifest["metadata"]["name"]
        forced = AllFields() if options.forces_conflicts else each.forced
        defaults = _default_paths(converted, key[1])
        update = changes.update_of(each._replace(forced=forced, defaults=defaults), live.get(key))
        wanted.append(update.change)
        warnings += update.warnings
    wanted += [changes.removal_of(live[key]) for key in removed]
    wanted, confinements = copies.confine(wanted, live)
    warnings += confinements
    handovers.check(wanted)
    if not options.allows_detach:
        changes.check_detached(wanted, live)
    result = {**live, **{change.key: change.after for change in wanted}}
    blanks.check(converted, live, result)
    workloads = [each.after for each in wanted if each.after and each.kind in records.WORKLOADS]
    losses: list[str] = []
    for workload in workloads:
        warnings += _overridden_variables(workload, result)
        for path, sentence in _unmounted_volumes(workload, converted):
            # A running service would lose its files with a new volume too, so it is only warned.
            is_new = (workload["kind"], workload["metadata"]["name"]) not in live
            is_serving = workload["kind"] == "Deployment" and workload["spec"].get("replicas", 1)
            is_loss = is_new and is_serving and not volumes.is_scratch(path)
            (losses if is_loss else warnings).append(sentence)
    if losses:
        raise errors.invalid_keys("", losses)
    releasing = [
        (tree["kind"], tree["metadata"]["name"])
        for tree in workloads
        if objects.annotations_of(tree).get(names.RELEASE_COMMAND_ANNOTATION)
    ]
    backing = steps.backing_services(converted.project, converted.services)
    backups = steps.backup_steps(converted.project, converted.services)
    plan_steps = partial(steps.plan_steps, backing, releasing, live, backups=backups)
    return ReleaseDraft(options.summary, wanted, live, warnings, plan_steps, options.commit)


def check_orphans(release: ReleaseDraft, services: Iterable[str]) -> None:
    """Raise ApiError if a workload that is none of the `services` stays, and loses its volume."""
    known, changed = set(map(names.label_value, services)), {each.key for each in release.changes}
    orphans = (
        tree
        for key, tree in release.live.items()
        if key[0] == "Deployment" and key not in changed
        if tree["metadata"]["labels"].get(names.SERVICE_LABEL) not in known
    )
    handovers.check_orphans(release.changes, orphans)


def keep_jobs(release: ReleaseDraft, kept: Collection[str]) -> ReleaseDraft:
    """Return a release that does not run the Jobs of these names again."""
    return release._replace(
        changes=[
            each._replace(after=each.before) if each.kind == "Job" and each.name in kept else each
            for each in release.changes
        ]
    )


def _default_paths(converted: ComposeConversion, name: str) -> list[str]:
    """Return the paths in the objects of this name that the Compose file says nothing about."""
    has_replicas = any(
        "scale" in service or "replicas" in service.get("deploy", {})
        for key, service in converted.project.services.items()
        if converted.name_of(key) == name
    )
    compression = f"metadata.annotations.{COMPRESSION_ANNOTATION}"
    return [compression] if has_replicas else [compression, "spec.replicas"]


def _reads_variables(workload: Tree) -> bool:
    labels = objects.template_of(workload)["metadata"].get("labels", {})
    guests = (key.removeprefix(shared_pods.GUEST_PREFIX) for key in labels)
    sources = objects.sources_of(workload)
    services = (workload["metadata"]["name"], *guests)
    return any(("Secret", names.variables_secret(name)) in sources for name in services)


def _keeps_pods(manifest: Tree, live: Tree) -> bool:
    if live["kind"] == "Job":
        digests = (
            objects.annotations_of(tree).get(names.DIGEST_ANNOTATION) for tree in (manifest, live)
        )
        return len(set(digests)) == 1
    after = changes.update_of(DescribedObject(manifest), live).change.after
    return objects.template_of(after) == objects.template_of(live)


def _overridden_variables(
    workload: Tree, result: Mapping[ObjectName, Tree | None]
) -> Iterator[str]:
    """Name the variables from `set env`, which take precedence over those in a Secret."""
    container = one_off.main_container(workload)
    read = {source.get("secretRef", {}).get("name") for source in container.get("envFrom", ())}
    stored = {
        variable
        for key, read_as in objects.sources_of(workload).items()
        if read_as in read and key[1].endswith(names.variables_secret(""))
        for variable in (result.get(key) or {}).get("data", ())
    }
    subject = f"{workload['kind'].lower()}/{workload['metadata']['name']}"
    for name in sorted(stored & {entry["name"] for entry in container.get("env", ())}):
        yield (
            f"{subject} sets {name} itself, which overrides the application's variable."
            f" To end that: holdfast set env {subject} {name}-"
        )


def _unmounted_volumes(workload: Tree, converted: ComposeConversion) -> Iterator[tuple[str, str]]:
    """Yield each path at which a built image expects a volume and gets none, with a sentence."""
    container = one_off.main_container(workload)
    mount_paths = [mount["mountPath"] for mount in container.get("volumeMounts", ())]
    builds = (
        each for each in converted.options.builds.values() if each.image == container["image"]
    )
    declared = (path for build in builds for path in build.volumes)
    for path in image_volumes.unmounted(declared, mount_paths):
        hint = f"give --volume {path}" if converted.options.site else "add it to its volumes"
        yield path, f"{image_volumes.describe(container['name'], path)}: {hint}"
