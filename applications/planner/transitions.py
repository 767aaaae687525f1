"""Decide which description a request leads to, given the one in effect.

The leader does this when the release begins, so a request that has waited builds on what the
releases before it have left.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from google.protobuf.field_mask_pb2 import FieldMask

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationReleaseSpec,
    ApplicationService,
    ApplicationSpec,
    ApplicationValues,
    ReleaseOptions,
)
from holdfast.api.errors import ApiError, Reason
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.model import (
    descriptions,
    layouts,
    overrides,
    records,
    roles,
    stored_variables,
    templates,
    value_updates,
    variable_uses,
)
from holdfast.applications.model.descriptions import Description, VolumeOrigin, adopt_volumes
from holdfast.applications.model.records import ReleaseBasis
from holdfast.applications.model.renames import predecessors
from holdfast.applications.planner.undo import undone, upgraded_data

if TYPE_CHECKING:
    from holdfast.applications.model.observation import ObservedApplication

_NOTHING = Description(ApplicationSpec(), ApplicationValues(), ApplicationOverrides())


class NextDescription(NamedTuple):
    """The result of `next_description`."""

    description: Description
    warnings: Sequence[str] = ()
    unresolved: Sequence[str] = ()
    """The services whose images a node must pull before anything changes. Those that have a
    `resolvedImage` must get that very image, and the others whatever their `image` is now."""
    kept: Sequence[str] = ()
    reused: Sequence[str] = ()
    staged: Sequence[str] = ()
    """These three are as in `planner.ReleasePlan`."""


def next_description(
    request: ApplicationReleaseSpec,
    values: ApplicationValues,
    basis: ReleaseBasis,
    observed: ObservedApplication,
) -> NextDescription:
    """Return what a request is to release. `values` came with it. Raises ApiError."""
    previous = basis.previous and basis.previous.description
    if request.HasField("description"):
        result = _described(request, values, previous, observed)
    elif previous is None:
        raise ApiError(Reason.NOT_FOUND, "the application has no release yet: deploy it first")
    elif request.HasField("undo"):
        result = _undone(request, previous, basis)
    else:
        result = _overridden(request, values, previous, observed)
    salt = (previous and previous.values.salt) or values.salt
    description = _canonical(descriptions.with_salt(result.description, salt))
    if request.options.adopts or request.HasField("undo"):
        return result._replace(description=description)
    released = previous.values.stored if previous else {}
    stored = stored_variables.present(description.spec, observed, released)
    staged = {*stored_variables.differing(released, stored)} - stored_variables.named_in(request)
    is_deploy, previous = request.HasField("description"), previous or _NOTHING
    unreached = stored_variables.warnings_about(previous, description, is_deploy=is_deploy)
    warnings = [*result.warnings, *unreached]
    return result._replace(description=description, warnings=warnings, staged=sorted(staged))


def _overridden(
    request: ApplicationReleaseSpec,
    values: ApplicationValues,
    previous: Description,
    observed: ObservedApplication,
) -> NextDescription:
    """Return the description with the request's overrides, and with all staged variables."""
    spec, released = previous.spec, previous.values.stored
    named = stored_variables.named_in(request)
    stored = dict(stored_variables.present(spec, observed, released))
    unstaged = {name for name in named if stored.pop(name, None) is not None} - released.keys()
    stored |= {name: values.stored[name] for name in named if name in values.stored}
    ended = {*released, *named} - stored.keys()
    if assigned := named & stored.keys():
        stored_variables.check_unambiguous(previous, assigned)
    description = stored_variables.removed(previous, ended, observed, optional=unstaged)
    description = stored_variables.applied(description, stored, named)
    stored_variables.check_used(description, assigned)
    description = overrides.applied(description, request.overrides, values, observed)
    changed = overrides.services_in(request.overrides) | {
        service.name
        for service in spec.services
        if descriptions.values_of(previous, service.name)
        != descriptions.values_of(description, service.name)
    }
    unresolved = [
        service.name
        for service in spec.services
        if service.name in changed or layouts.of(spec).variables_holder
        if not service.HasField("resolvedImage")
    ]
    return NextDescription(description, unresolved=unresolved)


def selected_services(request: ApplicationReleaseSpec) -> set[str]:
    """Return the services that a request describes, which only a description does."""
    described = {service.name for service in request.description.services}
    if request.options.adopts:
        return set()
    return described.intersection(request.options.services or described)


def known_services(request: ApplicationReleaseSpec) -> set[str]:
    """Return the services in the files of a description. All others are orphans."""
    described = (service.name for service in request.description.services)
    return {*described, *request.options.inactiveServices}


def _described(
    request: ApplicationReleaseSpec,
    values: ApplicationValues,
    previous: Description | None,
    observed: ObservedApplication,
) -> NextDescription:
    options, selected = request.options, selected_services(request)
    if options.adopts:
        if previous is not None:
            raise ApiError(Reason.CONFLICT, "spec.options.adopts: the application has releases")
        return NextDescription(Description(request.description, values, request.overrides))
    named, released = stored_variables.named_in(request), previous and previous.values
    if not request.description.valuesFrom:
        value_updates.check_compared(values, released)
    previous = previous or _NOTHING
    present = stored_variables.present(request.description, observed, previous.values.stored)
    stored = value_updates.updated(present, named, values, released)
    earlier = {service.name: service for service in previous.spec.services}
    sources = ApplicationValues(
        stored=previous.values.stored,
        references=values.references,
        shell=value_updates.shell_of(values, stored),
        envFiles=values.envFiles,
        interpolationFiles=values.interpolationFiles,
        fixed=values.fixed,
        compared=values.compared or None,
    )
    result = Description(copy_of(request.description), sources, ApplicationOverrides())
    del result.spec.services[:]
    for service in request.description.services:
        if service.name in selected:
            result.spec.services.append(_with_history(service, earlier, options))
    result.values.services.extend(each for each in values.services if each.name in selected)
    for own in result.values.services:
        own.ClearField("overrides")
    if (web := layouts.of(result.spec).web_service) in selected & earlier.keys():
        _keep_settings(result, previous, web, options.keptSettings)

    # An orphan that no longer runs would only count as a second writer of its volumes.
    orphans = [
        name
        for name in sorted(earlier.keys() - known_services(request))
        if options.keepOrphans
        if descriptions.workload_of(previous.spec, earlier[name]) in observed.own
    ]
    for name in sorted(earlier.keys() & {*known_services(request), *orphans} - selected):
        adopt(result, previous, earlier[name])
    description, warnings = overrides.carried(
        previous,
        result,
        predecessors(previous.spec, result.spec),
        selected=selected,
        forces_conflicts=options.forceConflicts,
        is_copy=bool(observed.copied_from),
    )
    if options.forceConflicts:
        stored = _without_ended(stored, description, previous)
    description = stored_variables.applied(description, stored, settled={*named, *sources.shell})
    _check_still_stored(description, values)
    kept = stored_variables.overruled(description, selected)
    kept.update(name for name in values.kept if name in description.values.stored)
    if orphans:
        listed = ", ".join(orphans)
        warnings.append(f"the files no longer have {listed}; remove with --remove-orphans")
    unresolved = [
        service.name
        for service in description.spec.services
        if service.name in selected
        if not service.HasField("resolvedImage")
        or service.resolvedImage != earlier.get(service.name, ApplicationService()).resolvedImage
        or descriptions.workload_of(description.spec, service) not in observed.own
    ]
    return NextDescription(description, warnings, unresolved, sorted(kept), [*values.reused])


def _check_still_stored(description: Description, values: ApplicationValues) -> None:
    """Refuse a request that has used a stored value which a rollback has taken back since."""
    for name in sorted(values.stored.keys() - description.values.stored.keys()):
        if variable_uses.is_referred(description, name):
            message = f"{name} is no longer stored, as it was when the deploy began: deploy again"
            raise ApiError(Reason.CONFLICT, message)


def _without_ended(
    stored: Mapping[str, bytes], description: Description, previous: Description
) -> dict[str, bytes]:
    """Return the stored variables without those that only served overrides which have ended."""
    before, after = (
        {(each.service, each.name) for each in side.overrides.variables}
        for side in (previous, description)
    )
    ended = {
        name
        for _, name in before - after
        if stored.get(name) == previous.values.stored.get(name)
        if name not in variable_uses.used_names(description)
    }
    return {name: value for name, value in stored.items() if name not in ended}


def _keep_settings(
    new: Description, previous: Description, name: str, kept: Container[str]
) -> None:
    """Give a service in a copy of a description the settings that its author has not named."""
    web, old = (descriptions.service_of(each.spec, name) for each in (new, previous))
    for setting, fields, target, source in (
        ("variables", ("variables",), web, old),
        ("replicas", ("replicas",), web, old),
        ("order", ("order",), web.update, old.update),
        ("hosts", ("hosts", "redirects"), web.http, old.http),
        *((field, (field,), web.http, old.http) for field in ("issuer", "port", "healthPath")),
    ):
        # Even a write of the same value would make an absent message present.
        if setting in kept and target != source:
            FieldMask(paths=fields).MergeMessage(source, target, replace_repeated_field=True)
            for field in {*fields} - {each.name for each, _ in source.ListFields()}:
                target.ClearField(field)
    earlier = descriptions.values_of(previous, name)
    if "variables" in kept and earlier != descriptions.values_of(new, name):
        own = overrides.own_values(new, name)
        own.variables.clear()
        own.variables.update(earlier.variables)
        own.storedAs.clear()
        own.storedAs.update(earlier.storedAs)
        own.references.update({**earlier.references, **own.references})


def _with_history(
    described: ApplicationService,
    earlier: Mapping[str, ApplicationService],
    options: ReleaseOptions,
) -> ApplicationService:
    """Return a service with what its earlier releases have decided."""
    service, old = copy_of(described), earlier.get(described.name, ApplicationService())
    is_same = (service.image, service.user) == (old.image, old.user)
    is_same &= bool(old.resolvedImage.user) or not descriptions.needs_image_user(service)
    if options.exactImages and service.HasField("resolvedImage"):
        is_same &= service.resolvedImage.digest == old.resolvedImage.digest
    else:
        service.ClearField("resolvedImage")
        is_same &= service.imagePullPolicy != "Always" and not _may_be_pushed_again(service)
    if is_same and old.HasField("resolvedImage"):
        service.resolvedImage.CopyFrom(old.resolvedImage)
    roles.inherit(service, old)
    start_s = options.startSeconds
    if allowed_s := max(service.update.startSeconds, old.update.startSeconds, start_s):
        service.update.startSeconds = allowed_s
    return service


def _may_be_pushed_again(service: ApplicationService) -> bool:
    """Return whether a service names a tag in the cluster's store, which a push can move."""
    return service.image.startswith(STORED_IMAGES) and not service.HasField("build")


def adopt(description: Description, source: Description, service: ApplicationService) -> None:
    """Add a service of `source` to a copy of a description, with what it refers to."""
    description.spec.services.append(service)
    description.values.services.append(descriptions.values_of(source, service.name))
    adopt_volumes(description.spec, source.spec, (mount.volume for mount in service.mounts))
    missing = {*service.networks} - {network.name for network in description.spec.networks}
    description.spec.networks.extend(each for each in source.spec.networks if each.name in missing)


def _canonical(description: Description) -> Description:
    """Return a description in the one form in which it can be compared with another."""
    spec, values, current = overrides.editable(description)
    described = {service.name for service in spec.services}
    remove_where(values.services, lambda own: own.name not in described and not own.overrides)
    for items in (spec.services, spec.volumes, spec.networks, values.services):
        items.sort(key=lambda item: item.name)
    values.envFiles.sort(key=lambda item: item.path)
    return Description(spec, values, current)


def _undone(
    request: ApplicationReleaseSpec, previous: Description, basis: ReleaseBasis
) -> NextDescription:
    undo, current = request.undo, records.in_effect(basis.history)
    target = records.find(basis.history, undo.target)
    if target is None or basis.target is None or not records.has_served(target):
        message = f"release {undo.target} is not among those that have served and are kept"
        raise ApiError(Reason.NOT_FOUND, message)
    number = current.status.number if current else 0
    if undo.current not in (0, number):
        if current is not None and undo.target in (number, current.spec.undo.target):
            return NextDescription(previous)
        raise ApiError(
            Reason.CONFLICT,
            f"the undo was meant for release {undo.current}, but release {number} is in effect by"
            f" now. To return to release {undo.target} anyway: holdfast app undo {undo.target}",
        )
    earlier = basis.target.description
    renamed = predecessors(previous.spec, earlier.spec)
    description, kept = undone(request, basis.history, earlier, previous, renamed)
    upgraded = []
    if current and records.has_served(current) and not request.options.restoresData:
        upgraded = upgraded_data(earlier.spec, previous.spec, renamed)
    if upgraded:
        description = with_kept_images(description, previous, upgraded)
    warnings = [
        f"{name} keeps its image and command, because it has used its data with them. To go back"
        " anyway, deploy the earlier ones"
        for name in upgraded
    ]
    running = {each.name: (each.image, each.resolvedImage) for each in previous.spec.services}
    unresolved = [
        service.name
        for service in description.spec.services
        if running.get(service.name) != (service.image, service.resolvedImage)
    ]
    return NextDescription(description, warnings, unresolved, kept)


def with_kept_images(
    fallback: Description, failed: Description, kept: Container[str]
) -> Description:
    """Return `fallback` with the images and commands that some services have in `failed`.

    A newer database may have converted its files, whatever its service was called before.
    """
    result = overrides.editable(fallback)
    renamed = predecessors(fallback.spec, failed.spec)
    services = {service.name: service for service in result.spec.services}
    for newer in (each for each in failed.spec.services if each.name in kept):
        service = services.get(renamed.get(newer.name, newer.name))
        if service is None:
            continue
        for field in ("image", "resolvedImage", "entrypoint", "command"):
            service.ClearField(field)
        service.MergeFrom(
            ApplicationService(
                image=newer.image, entrypoint=newer.entrypoint, command=newer.command
            )
        )
        if newer.HasField("resolvedImage"):
            service.resolvedImage.CopyFrom(newer.resolvedImage)
        _keep_image_volumes(result.spec, service, failed.spec, newer)
        words = (*newer.entrypoint, *newer.command)
        used = {name for word in words for name in templates.names_in(word)}
        references = descriptions.values_of(failed, newer.name).references
        own = overrides.own_values(result, service.name).references
        own.update({name: references[name] for name in used & references.keys() - own.keys()})
    return _canonical(result)


def _keep_image_volumes(
    spec: ApplicationSpec,
    service: ApplicationService,
    source: ApplicationSpec,
    newer: ApplicationService,
) -> None:
    own = {volume.name for volume in source.volumes if volume.origin == VolumeOrigin.IMAGE}
    mounted = {mount.path for mount in service.mounts}
    added = [each for each in newer.mounts if each.volume in own and each.path not in mounted]
    service.mounts.extend(added)
    adopt_volumes(spec, source, (mount.volume for mount in added))
