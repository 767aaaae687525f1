"""Find what a release must not do without its author's word, because it loses data or a host.

Each function yields one sentence for each thing that must change. None quotes a value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.api.objects.application_labels import PROJECTS, application_in
from holdfast.applications.compiler.ingresses import REDIRECT_ANNOTATION
from holdfast.applications.model import (
    descriptions,
    handovers,
    layouts,
    names,
    objects,
    renames,
    templates,
)
from holdfast.applications.model.ownership import variables_key
from holdfast.applications.model.records import ObjectChange, resource_of

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.applications.model.changes import LiveTrees
    from holdfast.applications.model.descriptions import Description, UnsetReference
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication


def taken_names(
    spec: ApplicationSpec, changes: Iterable[ObjectChange], observed: ObservedApplication
) -> Iterator[str]:
    """Yield a sentence for each object to be written that exists, but is not the application's.

    A release never takes over an object that it did not create. Each other application is reported
    only once.
    """
    reported = set()
    for change in changes:
        if change.after is None or (other := observed.others.get(change.key)) is None:
            continue
        owner = application_in(other.metadata.labels)
        if owner in reported:
            continue
        reported |= {owner} - {None}
        subject = f'{resource_of(change.kind)} "{change.name}" exists'
        project = owner[1] if owner is not None and owner[0] == PROJECTS else ""
        if not layouts.of(spec).has_file:
            hint = f"it belongs to the Compose project {project}, which `deploy -f` deploys"
            hint = hint if project else "give another --name"
            yield f"{subject}, and `deploy` did not create it: {hint}"
        elif project and project != names.label_value(spec.name):
            yield (
                f'{subject} in the namespace "{observed.namespace}", but belongs to the project'
                f' "{project}". If this is that project, give `deploy` --name {project}, or'
                f" `compose` -p {project}. A separate one needs another namespace, with -n."
            )
        else:
            yield (
                f'{subject} in the namespace "{observed.namespace}", but not for this project;'
                " choose another with -n"
            )


def deleted_volumes(
    starting: Iterable[ObjectChange], observed: ObservedApplication
) -> Iterator[str]:
    """Yield a sentence for each claim that new pods need, but that is being deleted.

    Such a claim goes when its last pod stops, and no new pod can mount it.
    """
    for name in sorted({name for each in starting for name in objects.claims_of(each.after)}):
        claim = observed.own.get((names.CLAIM, name))
        if claim is not None and claim.metadata.HasField("deletionTimestamp"):
            yield (
                f"the volume {name} is being deleted, and goes when the pods that use it stop."
                " Copy what you need of its data, and stop them first"
            )


def detached_volumes(changes: Iterable[ObjectChange], result: LiveTrees) -> Iterator[str]:
    """Yield a sentence for each workload that would no longer mount one of its claims.

    It would write into its container instead.
    """
    in_use = {claim for tree in result.values() for claim in objects.claims_of(tree)}
    for change in changes:
        # A service that is renamed or removed may leave its claims to another.
        kept = in_use if change.after is None else objects.claims_of(change.after)
        if lost := sorted(objects.claims_of(change.before) - kept):
            yield (
                f"{change.kind.lower()}/{change.name} would no longer mount the volume"
                f" {', '.join(lost)}. If you mean that, add --allow-detach; the data is kept."
            )


def dropped_hosts(live: LiveTrees, result: LiveTrees) -> Iterator[str]:
    """Yield a sentence if the application would stop serving any host, other than a redirect.

    A description without such a host may well be meant for another application.
    """
    remaining = {
        host
        for key, tree in result.items()
        if key[0] == "Ingress"
        for host in objects.hosts_of(tree)
    }
    dropped = {
        host
        for key, tree in live.items()
        if key[0] == "Ingress" and REDIRECT_ANNOTATION not in objects.annotations_of(tree)
        for host in objects.hosts_of(tree)
    } - remaining
    if dropped:
        yield (
            f"the application would no longer serve {', '.join(sorted(dropped))}. If you mean that,"
            " add --allow-host-removal. If this is another application, give it another --name."
        )


def shared_with_orphans(changes: Sequence[ObjectChange], orphans: Iterable[Tree]) -> Iterator[str]:
    """Yield a sentence for each new writer of a volume that an orphan cannot share.

    An orphan is a service that has left the files, but is still there.
    """
    for orphan in filter(handovers.needs_sole_use, orphans):
        name, volumes = orphan["metadata"]["name"], handovers.written_volumes(orphan)
        for change in changes:
            gained = handovers.written_volumes(change.after) - handovers.written_volumes(
                change.before
            )
            if shared := sorted(volumes & gained):
                yield (
                    f"{name} has left the files but is still there, so it and {change.name} would"
                    f" both write to the volume {shared[0]}. Add --remove-orphans, which stops"
                    f" {name} first and keeps the volume."
                )


def unsaved_files(workload: str, service: str, paths: Sequence[str], namespace: str) -> str:
    """Return why the pods of a service that predates the volumes of its image are not replaced."""
    return (
        f"the image of {service} has a VOLUME at {', '.join(paths)}, whose files only the running"
        " pod has, and this release would replace that pod. Save them first, as with `holdfast exec"
        f" deployment/{workload} -n {namespace} -- tar -c -C {paths[0]} . >files.tar`. Then add"
        " --allow-detach, which gives the service a new volume there, and copy them back."
    )


def blanked_values(
    description: Description,
    previous: Description | None,
    selected: Container[str],
    live: LiveTrees,
    result: LiveTrees,
    *,
    is_deploy: bool,
) -> Iterator[str]:
    """Name the values that are missing, for which Compose would use empty ones and defaults.

    A value that was not set in the previous release either changes nothing, and is not reported.
    A deploy refuses any other reference without a value, and the first one those to secrets. If
    both releases have compared their values with the cluster's, a default is what was meant.
    """
    spec = description.spec
    renamed = renames.predecessors(previous.spec, spec) if previous else {}
    known = {service.name for service in previous.spec.services} if previous else set()
    accepted = _empty_names(previous) if previous else set()
    is_meant = previous is not None and previous.values.compared and description.values.compared
    reported: set[str] = set()  # One value serves all the services that refer to it.
    for name in (service.name for service in spec.services if service.name in selected):
        former = renamed.get(name, name)
        earlier = previous if former in known else None
        old = descriptions.variables_of(earlier, former) if earlier else {}
        old |= objects.data_of(live.get(variables_key(spec, former)))
        new = objects.data_of(result.get(variables_key(spec, name)))
        new = descriptions.variables_of(description, name) | new
        missing = descriptions.missing_references(description, name) if is_deploy else {}
        missing = {value: key for value, key in missing.items() if value not in accepted}
        for value, key in sorted(missing.items()):
            if value not in reported and (previous is not None or templates.is_private(value)):
                reported.add(value)
                yield f"services.{name}.{key}: {value} is not set here. {_advice(value)}"
        if is_meant:
            continue
        for unset in descriptions.unset_references(description, name):
            if previous is not None and unset.missing in missing:
                continue
            if unset.key != "command":
                yield from _blanked_variables(f"services.{name}.{unset.key}", unset, old, new)
            elif (
                earlier is not None
                and unset not in descriptions.unset_references(earlier, former)
                and descriptions.commands_of(earlier, former)
                != descriptions.commands_of(description, name)
            ):
                yield f"services.{name}.command: {_describe_unset(unset.missing)}"


def _empty_names(description: Description) -> set[str]:
    """Return the names without which a description runs.

    A migrated one has no references, and only shows which of its variables are empty.
    """
    found: set[str] = set()
    for service in (each.name for each in description.spec.services):
        found.update(descriptions.missing_references(description, service))
        variables = descriptions.variables_of(description, service)
        found.update(name for name, value in variables.items() if not value)
    return found


def _blanked_variables(
    key: str, unset: UnsetReference, old: Mapping[str, bytes], new: Mapping[str, bytes]
) -> Iterator[str]:
    if unset.variable:
        if old.get(unset.variable) and old[unset.variable] != new.get(unset.variable):
            yield f"{key}: {_describe_unset(unset.missing)}"
        return
    for name in sorted(old.keys() - new.keys()):
        if old[name] and templates.is_private(name):
            yield (
                f"{key}: {unset.missing} is missing, and the deployed {name} would be removed."
                " Copy that file here, or create an empty one if you mean that"
            )


def _describe_unset(name: str) -> str:
    return f"{name} is not set here, so the deployed value would be replaced. {_advice(name)}"


def _advice(name: str) -> str:
    return f"Store it with `holdfast app set {name}`, or set it in .env, if need be as {name}="
