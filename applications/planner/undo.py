"""Decide which description an undo returns to.

An undo takes back code. What was stored or set since stays, and so do the hosts that were added
and the image of a database, unless the request says otherwise. No password returns unasked, because
the earlier one may no longer work.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.model import descriptions, layouts, overrides, records, stored_variables
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.roles import ServiceRole
from holdfast.applications.model.stored_variables import is_secret
from holdfast.applications.model.variable_uses import is_referred
from holdfast.applications.planner import kept_hosts
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationRelease,
        ApplicationReleaseSpec,
        ApplicationSpec,
    )

KEEP, RESTORE = "Keep", "Restore"
"""The values of `ReleaseUndo.variables`."""
_CREDENTIALS_DIRECTORY = "/run/secrets/"
_NAMED_MAX = 5
_REMEDIES = {
    "variables": "To return to their earlier values, add --variables restore.",
    "hosts": "To stop serving them, add --allow-host-removal.",
}


class UndoneDescription(NamedTuple):
    """The result of `undone`."""

    description: Description
    kept: Sequence[str] = ()
    """The variables that keep their present values."""


def undone(
    request: ApplicationReleaseSpec,
    history: Sequence[ApplicationRelease],
    earlier: Description,
    current: Description,
    renamed: Mapping[str, str],
) -> UndoneDescription:
    """Return what an undo makes of the `earlier` description of its target. Raises ApiError.

    `renamed` has the present name of each service that was called otherwise then.
    """
    number, choice = request.undo.target, request.undo.variables
    present = {service.name for service in current.spec.services}
    successors = {each.name: renamed.get(each.name, each.name) for each in earlier.spec.services}
    successors = {name: other for name, other in successors.items() if other in present}
    earlier = overrides.editable(earlier)
    _complete_sources(earlier, current)
    hosts = [] if request.options.allowHostRemoval else kept_hosts.add(earlier, current, successors)
    since = [r for r in history if r.status.number > number and not records.was_rolled_back(r)]
    if hosts and all(map(_only_adds_hosts, since)) and not request.options.restoresData:
        raise _nothing_to_undo(history, number, "hosts", hosts)
    if choice == RESTORE:
        return UndoneDescription(earlier)
    passwords = _keep_secrets(overrides.editable(earlier), current, successors)
    is_one_change = len(since) == 1 and since[0].spec.HasField("overrides")
    if is_one_change and not (choice or passwords or since[0].status.stagedVariables):
        return UndoneDescription(earlier)
    description = _with_present_variables(earlier, current, successors)
    kept = _changed_variables(earlier, description)
    others = _keep_secrets(description, current, successors)
    if choice == KEEP:
        return UndoneDescription(description, sorted({*kept, *others}))
    # A restored database has the password of its backup.
    if unclear := passwords if request.options.restoresData else others:
        raise ApiError(
            Reason.BAD_REQUEST,
            f"{phrases.join_first(unclear, _NAMED_MAX)} changed after release {number}, and an"
            " earlier value may no longer work. Add --variables keep to keep the present values, or"
            " --variables restore to return to the earlier ones.",
        )
    # A deploy that has stored the values of an env file may have changed nothing else.
    rest = [each for each in since if not _is_kept(each)]
    has_no_code = not rest or (
        all(each.spec.storedVariables for each in rest) and _effect(description) == _effect(current)
    )
    if kept and since and has_no_code and not request.options.restoresData:
        raise _nothing_to_undo(history, number, "variables", kept)
    return UndoneDescription(description, kept)


def upgraded_data(
    earlier: ApplicationSpec, current: ApplicationSpec, renamed: Mapping[str, str]
) -> list[str]:
    """Return the present names of the services that keep their images, although the code returns.

    The earlier image of a service with data may refuse its files, which would fail the whole undo.
    If no code returns, the user can only mean that image, so it is tried.
    """
    if _code_images(earlier) == _code_images(current):
        return []
    former = {renamed.get(each.name, each.name): each for each in earlier.services}
    return [
        service.name
        for service in current.services
        if service.resolvedRole == ServiceRole.DATA and (old := former.get(service.name))
        if descriptions.image_of(old) != descriptions.image_of(service)
        if descriptions.written_volumes(old) & descriptions.written_volumes(service)
    ]


def _code_images(spec: ApplicationSpec) -> set[tuple[str, str]]:
    return {descriptions.image_of(s) for s in spec.services if s.resolvedRole == ServiceRole.CODE}


def _is_kept(release: ApplicationRelease) -> bool:
    """Return whether a release has only changed variables or added hosts."""
    spec = release.spec
    return spec.HasField("overrides") and not any(each.removed for each in spec.overrides.hosts)


def _effect(description: Description) -> object:
    """Return what the services of a description run with, without where the values come from."""
    spec = description.spec
    return spec, [
        (
            descriptions.variables_of(description, each.name),
            descriptions.commands_of(description, each.name),
            dict(descriptions.values_of(description, each.name).files),
        )
        for each in spec.services
    ]


def _only_adds_hosts(release: ApplicationRelease) -> bool:
    has_variables = release.spec.overrides.variables or release.status.stagedVariables
    return _is_kept(release) and not has_variables


def _nothing_to_undo(
    history: Sequence[ApplicationRelease], target: int, noun: str, kept: Sequence[str]
) -> ApiError:
    message = (
        f"only {noun} have changed since release {target}, and an undo keeps them:"
        f" {phrases.join_first(kept, _NAMED_MAX)}. {_REMEDIES[noun]}"
    )
    earlier = (each for each in history if each.status.number <= target)
    changing = [each for each in earlier if not (_is_kept(each) or records.was_rolled_back(each))]
    if changing and not changing[-1].spec.HasField("undo"):
        number = changing[-1].status.number
        if before := records.served_before(history, number):
            message += f" To take back release {number}, give the number {before}."
    return ApiError(Reason.BAD_REQUEST, message)


def _complete_sources(target: Description, current: Description) -> None:
    """Keep the values that only newer files need, for the next deploy of those."""
    values, newer = target.values, current.values
    missing = newer.references.keys() - values.references.keys() - values.stored.keys()
    values.references.update({name: newer.references[name] for name in missing})
    paths = {each.path for each in values.envFiles}
    values.envFiles.extend(each for each in newer.envFiles if each.path not in paths)


def _with_files_of(target: Description, current: Description) -> Description:
    """Return a copy of an undo's target that remembers the env files as the cluster has them now.

    Its services keep the variables that those files no longer have, which their code may need.
    """
    result, newer = overrides.editable(target), current.values
    files = {each.path: each for each in (*target.values.envFiles, *newer.envFiles)}
    result.values.ClearField("envFiles")
    result.values.envFiles.extend(files.values())
    result.values.ClearField("interpolationFiles")
    result.values.interpolationFiles.extend(newer.interpolationFiles)
    result.values.ClearField("compared")
    if newer.compared:
        result.values.compared = True
    for own in result.values.services:
        gone = {name for name, key in own.storedAs.items() if key not in newer.stored}
        own.inherited[:] = sorted({*own.inherited, *gone})
        for name in gone:
            del own.storedAs[name]
    return result


def _with_present_variables(
    target: Description, current: Description, successors: Mapping[str, str]
) -> Description:
    """Return an undo's target with the present stored variables and overrides of variables."""
    result = stored_variables.without_ended_shell(target, current)
    result = _with_files_of(result, current)
    with overrides.VariableEditor(result) as editor:
        for override in target.overrides.variables:
            if override.service in successors:
                editor.clear(override.service, override.name)
    result = stored_variables.applied(result, dict(current.values.stored))
    for name, earlier in target.values.stored.items():
        if name not in current.values.stored and is_referred(result, name):
            result.values.references[name] = earlier.replace(b"$", b"$$")
    former = {other: name for name, other in successors.items()}
    # A service that was renamed has left its overrides of that time under its earlier name.
    values = descriptions.values_by_service(current)
    with overrides.VariableEditor(result) as editor:
        for override in current.overrides.variables:
            if override.service in former or override.service not in successors:
                value = values[override.service].overrides.get(override.name)
                for service in {former.get(override.service, override.service), override.service}:
                    editor.set(service, override.name, value)
    return result


def _changed_variables(earlier: Description, description: Description) -> list[str]:
    changed = {*stored_variables.differing(earlier.values.stored, description.values.stored)}
    for service in description.spec.services:
        sides = [descriptions.variables_of(each, service.name) for each in (earlier, description)]
        overridden = {each.name for each in description.overrides.variables}
        changed.update(overridden.intersection(stored_variables.differing(*sides)))
    return sorted(changed)


def _keep_secrets(
    target: Description, current: Description, successors: Mapping[str, str]
) -> list[str]:
    """Give the present secret values to a copy of an undo's target, and return their names."""
    changed: set[str] = set()
    for service in (each for each in target.spec.services if each.name in successors):
        old = descriptions.values_of(target, service.name)
        new = descriptions.values_of(current, successors[service.name])
        secret_files = {
            file.key
            for mount in service.mounts
            for file in mount.files
            if mount.path.startswith(_CREDENTIALS_DIRECTORY)
        }
        for key in old.references.keys() & new.references.keys():
            if old.references[key] != new.references[key] and is_secret(key, new.references[key]):
                old.references[key] = new.references[key]
                changed.add(key)
        for key in secret_files & old.files.keys() & new.files.keys():
            if old.files[key] != new.files[key]:
                old.files[key] = new.files[key]
                changed.add(key)
        earlier = descriptions.variables_of(target, service.name)
        for key, value in descriptions.variables_of(current, successors[service.name]).items():
            if earlier.get(key, value) != value and is_secret(key, value):
                _describe_variable(target, service.name, key, value)
                changed.add(key)
    if changed:  # Otherwise a deploy without .env would bring the earlier ones back.
        values, newer = target.values, current.values
        values.references.update({n: newer.references[n] for n in changed & {*newer.references}})
        values.shell.update({n: newer.shell[n] for n in changed & {*newer.shell}})
        files = {each.path: each for each in newer.envFiles}
        for each in values.envFiles:
            if each.path in files:
                each.CopyFrom(files[each.path])
    return sorted(changed)


def _describe_variable(description: Description, service: str, name: str, value: bytes) -> None:
    """Write a value into a copy of a description. Unlike an override, the next one replaces it."""
    holder = layouts.of(description.spec).holder_of(service)
    for variable in descriptions.service_of(description.spec, holder).variables:
        if variable.name == name:
            variable.ClearField("value")
            overrides.own_values(description, holder).variables[name] = value.replace(b"$", b"$$")
