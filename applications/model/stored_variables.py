"""The stored variables of an application, and how they reach its services.

One Secret has them, so they can be set before the first release. Each description has those that
it was made with, and the rest of the Secret is staged. A release writes only the names that it
changes itself, so a rollback leaves what is staged.

A stored variable fills `${NAME}` in all services, and the variable of the env file that has stored
it. It becomes an override of the services that have its name from any other env file. If nothing
refers to it, the services with the application's own code get it. Functions raise ApiError, which
never quotes a value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Container, Iterator, Mapping, MutableMapping, Set
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import VariableOverride
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.messages import remove_where
from holdfast.applications.model import (
    descriptions,
    layouts,
    names,
    objects,
    overrides,
    roles,
    templates,
)
from holdfast.applications.model.descriptions import Description
from holdfast.applications.model.records import ObjectChange
from holdfast.applications.model.templates import to_bytes, to_text
from holdfast.applications.model.value_updates import still_stored
from holdfast.applications.model.variable_uses import VariableUses, is_referred, used_names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationReleaseSpec,
        ApplicationService,
        ApplicationSpec,
        ApplicationValues,
        ServiceValues,
    )
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.observation import ObservedApplication

Stored = Mapping[str, bytes]

_PASSWORD_IN_URL = re.compile(rb"://[^/@\s]*:[^/@\s]+@")
_DISTINCT_BYTES_MIN = 12
"""The length from which a value is unlikely to be in another one by chance."""


def key_of(spec: ApplicationSpec) -> names.ObjectName:
    """Return the Secret with an application's stored variables."""
    return "Secret", layouts.of(spec).stored_secret


def secret_of(spec: ApplicationSpec, stored: Stored) -> Secret:
    """Return that Secret, without a namespace."""
    secret = Secret(type="Opaque", data=stored)
    secret.metadata.name = key_of(spec)[1]
    secret.metadata.labels.update(layouts.of(spec).labels)
    return secret


def present(spec: ApplicationSpec, observed: ObservedApplication, released: Stored) -> Stored:
    """Return the stored variables with the staged ones. A deleted Secret removes none of them."""
    tree = observed.live.get(key_of(spec))
    return released if tree is None else objects.data_of(tree)


def named_in(request: ApplicationReleaseSpec) -> set[str]:
    """Return the stored variables that a request sets or removes."""
    named = {each.name for each in request.overrides.variables if not each.service}
    return named.union(request.storedVariables)


def by_service(request: ApplicationReleaseSpec, description: Description) -> list[VariableOverride]:
    """Return the variables that a request changes, a stored one for each service that has it."""
    found = [each for each in request.overrides.variables if each.service]
    if named := named_in(request).difference(request.storedVariables):
        found += (each for each in description.overrides.variables if each.name in named)
        uses = VariableUses(description)
        found += (
            VariableOverride(service=service, name=name)
            for service in uses.values
            for name in sorted(named)
            if uses.fills_itself(service, name)
        )
    return found


def differing(first: Stored, second: Stored) -> list[str]:
    """Return the names that have another value, or none, in one of the two."""
    return sorted(name for name in {*first, *second} if first.get(name) != second.get(name))


def is_secret(name: str, value: bytes) -> bool:
    """Return whether a variable seems to be a password, whose earlier value may no longer work."""
    return templates.is_private(name) or bool(_PASSWORD_IN_URL.search(value))


def change_of(
    description: Description, released: Stored, named: Collection[str], live: Tree | None
) -> ObjectChange | None:
    """Return the write of the Secret, if a release needs one. `released` is the previous one's."""
    spec, wanted = description.spec, description.values.stored
    before = dict(released) if live is None else objects.data_of(live)
    own = [n for n in differing(before, wanted) if n in named or before.get(n) == released.get(n)]
    if not own and (live is not None or not wanted):
        return None
    # A rollback does not delete the Secret, because something may have been staged in it by then.
    fallback = live or objects.tree_of(secret_of(spec, before))
    after = objects.with_data(fallback, {name: wanted.get(name) for name in own})
    return ObjectChange(*key_of(spec), live, after, fallback)


def applied(
    description: Description,
    stored: Stored,
    named: Collection[str] = (),
    settled: Collection[str] = (),
) -> Description:
    """Return a description with other stored variables. `named` are those of a command.

    What used a variable that is no longer stored returns to the description's own value. The
    `settled` names are those whose values the description itself has chosen.
    """
    result, earlier = overrides.editable(description), dict(description.values.stored)
    new = {name for name in stored if name in named or earlier.get(name) != stored[name]}
    new.difference_update(settled)
    values = result.values
    values.ClearField("stored")
    values.stored.update(stored)
    for name in stored:
        values.references.pop(name, None)
    for name in new:
        values.shell.pop(name, None)
    for record in (*values.envFiles, *values.interpolationFiles):
        record.CopyFrom(still_stored(record, stored))
    remove_where(values.interpolationFiles, lambda each: not (each.storedAs or each.lines))
    for described in result.spec.services:
        _fill(result, described, stored)
    before = descriptions.values_by_service(description)
    with overrides.VariableEditor(result) as editor:
        for override in description.overrides.variables:
            service, name = override.service, override.name
            value = before[service].overrides.get(name)
            if name in earlier and value == earlier[name] != stored.get(name):
                editor.clear(service, name)
                if name in stored:
                    editor.set(service, name, stored[name])
    if given := {name: stored[name] for name in sorted(stored.keys() - values.shell.keys())}:
        _give(result, given, new, named)
    return result


def _give(description: Description, given: Stored, new: Set[str], named: Collection[str]) -> None:
    """Put stored variables into the environments of the services of a copy of a description."""
    uses = VariableUses(description)
    with overrides.VariableEditor(description) as editor:
        for name, value in given.items():
            for service in uses.recipients(name, is_new=name in new, is_named=name in named):
                if uses.fills_itself(service, name):
                    editor.clear(service, name)
                else:
                    editor.set(service, name, value)


def without_ended_shell(target: Description, current: Description) -> Description:
    """Return an undo's target without the shell's values that the running release does not have.

    Such a value was meant for one release, so it returns only if the target cannot do without it.
    """
    for name in sorted(target.values.shell.keys() - current.values.shell.keys()):
        result = overrides.editable(target)
        del result.values.shell[name]
        for own in result.values.services:
            own.references.pop(name, None)
        if name in current.values.stored:
            target = result
        elif all(_has_default(result, each.name, name) for each in result.spec.services):
            for own in result.values.services:
                _expand(own)
            target = result
    return target


def removed(
    description: Description,
    ended: Set[str],
    observed: ObservedApplication,
    optional: Container[str] = (),
) -> Description:
    """Return a description without some values, whether those are stored or the last release's.

    A reference with a default gets that. A variable of the application's own code goes. It is an
    error if a name is not set, unless it is `optional`.
    """
    if not ended:
        return description
    uses, spec, stored = VariableUses(description), description.spec, description.values.stored
    holders = _holders_of(ended, description, uses, observed)
    for name in sorted(ended - holders.keys()):
        with tolerating(*[Reason.NOT_FOUND] * (name in optional)):
            overrides.code_services(spec)
            raise ApiError(Reason.NOT_FOUND, f"the variable {name} is not set")
    result = _without(description, holders, uses)
    needing: dict[str, str] = {}
    for service in (each.name for each in spec.services):
        for name, key in descriptions.missing_references(result, service).items():
            needing.setdefault(name, f"services.{service}.{key}")
    needed = sorted(needing.keys() & holders.keys())
    if name := next((each for each in needed if each in stored or not holders[each]), ""):
        hint = "Only a deploy can take it from somewhere else, after `unset --stage`"
        hint = hint if name in stored else f"To empty it, set {name}="
        raise ApiError(Reason.BAD_REQUEST, f"{needing[name]} needs {name}. {hint}")
    if needed:  # The other services keep what the last deploy gave them.
        result = _without(description, {n: holders[n] for n in holders if n not in needing}, uses)
        with overrides.VariableEditor(result) as editor:
            for name in needed:
                for service in holders[name]:
                    editor.set(service, name, None)
    for own in result.values.services:
        _expand(own)
    return result


def _holders_of(
    wanted: Set[str], description: Description, uses: VariableUses, observed: ObservedApplication
) -> dict[str, set[str]]:
    """Return the services that have each value as a variable. Unknown names are left out."""
    spec, stored = description.spec, description.values.stored
    code = [each for each in spec.services if each.name in uses.code]
    in_code = {name for each in code for name in uses.variables[each.name]}
    in_code.update(*(overrides.live_variables(spec, each, observed) for each in code))
    known = wanted & in_code.union(*_sources_in(description.values))
    holders = {name: {*uses.code} if name in in_code else set() for name in sorted(known)}
    for service, own in uses.values.items():
        for name, value in own.overrides.items():
            if name in holders and stored.get(name) == value:
                holders[name].add(service)
    return holders


def _sources_in(values: ApplicationValues) -> list[MutableMapping[str, bytes]]:
    """Return the maps from which references get their values."""
    own = (each.references for each in values.services)
    return [values.stored, values.references, values.shell, *own]


def _without(
    description: Description, holders: Mapping[str, Set[str]], uses: VariableUses
) -> Description:
    """Return a copy without some values. `holders` has the services with a variable of each."""
    result = overrides.editable(description)
    values, encoded = result.values, {*map(to_bytes, holders)}
    for source in (*_sources_in(values), *(own.referenceTemplates for own in values.services)):
        for name in holders.keys() & source.keys():
            del source[name]
    for record in values.interpolationFiles:
        record.lines[:] = [line for line in record.lines if line.split(b"=")[0] not in encoded]
    followed = {
        (service, name)
        for service, own in uses.values.items()
        for name, key in own.storedAs.items()
        if name == key and name in holders
    }
    held = followed | {(service, name) for name in holders for service in holders[name]}
    with overrides.VariableEditor(result) as editor:
        for service, name in held:
            editor.clear(service, name)
    missing = {each: descriptions.missing_references(result, each) for each in uses.values}
    with overrides.VariableEditor(result) as editor:
        for service, name in sorted(held):
            has_default = uses.fills_itself(service, name) and name not in missing[service]
            if (service, name) in followed or not has_default:
                editor.set(service, name, None)
    return result


def _has_default(description: Description, service: str, name: str) -> bool:
    return name not in descriptions.missing_references(description, service)


def check_used(description: Description, named: Collection[str]) -> None:
    """Ask for a service if it is unclear which ones are to get a variable that none refers to."""
    uses = VariableUses(description)
    if not all(map(uses.is_used, named)):
        overrides.code_services(description.spec)


def check_unambiguous(description: Description, named: Collection[str]) -> None:
    """Ask for a service if one of these variables means different things in different services."""
    uses = VariableUses(description)
    for name in sorted(named):
        if (others := uses.namesakes(name)) and not is_referred(description, name):
            holders = sorted(each for each in uses.code if name in uses.variables[each])
            raise ApiError(
                Reason.BAD_REQUEST,
                f"{holders[0]} and {others[0]} each have a {name} of their own: give --service"
                f" with one of {', '.join((*holders, *others))}",
            )


def overruled(description: Description, services: Collection[str]) -> set[str]:
    """Return the variables of some services for which the description has another value."""
    if not description.overrides.variables:
        return set()
    described, found = overrides.described_variables(description), set()
    values = descriptions.values_by_service(description)
    for override in description.overrides.variables:
        service, name = override.service, override.name
        value = values[service].overrides.get(name)
        if service in services and described[service].get(name, value) != value:
            found.add(name)
    return found


def database_passwords(description: Description) -> set[str]:
    """Return the secret names that a service of the role Data uses."""
    return {
        name
        for service in roles.data_services(description.spec)
        for name in (
            *descriptions.names_used_by(description, service),
            *descriptions.variables_of(description, service),
        )
        if templates.is_private(name)
    }


def given_to_code(description: Description, released: Stored) -> Description:
    """Return a new description whose code has the changed variables that nothing refers to.

    Call this once the images' volumes are known, because only they may show which is the database.
    """
    named = {*_changed(released, description)} - used_names(description)
    return applied(description, description.values.stored, named) if named else description


def unused_warnings(description: Description, released: Stored) -> list[str]:
    """Name the changed variables that no service has."""
    if not (changed := _changed(released, description)):
        return []
    uses = VariableUses(description)
    return [
        f"no service uses the stored variable {name}: refer to it as ${{{name}}}"
        for name in changed
        if not uses.is_used(name)
    ]


def _changed(released: Stored, description: Description) -> list[str]:
    stored = description.values.stored
    return [name for name in differing(released, stored) if name in stored]


def warnings_about(
    previous: Description, description: Description, *, is_deploy: bool
) -> Iterator[str]:
    """Name the places that a changed stored variable has not reached."""
    earlier, values = previous.values, description.values
    if not (changed := _changed(earlier.stored, description)):
        return
    uses = VariableUses(description)
    for name in changed:
        if name in values.fixed and not is_deploy:
            yield (
                f"the Compose file uses {name} outside of variables and commands, where it takes"
                " effect with the next deploy"
            )
        old = earlier.stored.get(name, earlier.references.get(name, b""))
        if len(old) >= _DISTINCT_BYTES_MIN and is_secret(name, old) and old != values.stored[name]:
            for service, variables in uses.variables.items():
                for key in sorted(key for key in variables if old in variables[key]):
                    yield f"{key} of {service} still has the earlier value of {name}"


def _fill(description: Description, described: ApplicationService, stored: Stored) -> None:
    """Give a service's references and stored env files their values, in a copy of a description."""
    service = described.name
    if followed := dict((own := descriptions.values_of(description, service)).storedAs):
        gone = {name for name, key in followed.items() if key not in stored}
        remove_where(described.variables, lambda variable: variable.name in gone)
        for name, key in followed.items():
            if name in gone:
                del own.storedAs[name]
                own.variables.pop(name, None)
            else:
                own.variables[name] = stored[key].replace(b"$", b"$$")
    used = descriptions.names_used_by(description, service) - description.values.shell.keys()
    if used := used & stored.keys():
        own = overrides.own_values(description, service)
        for name in used:
            own.references[name] = stored[name]
            own.referenceTemplates.pop(name, None)
        _expand(own)


def _expand(own: ServiceValues) -> None:
    """Bring the references and files that are made of other references up to date."""

    def expanded(made: Mapping[str, bytes]) -> dict[str, bytes]:
        values = {name: to_text(value) for name, value in own.references.items()}
        interpolator = templates.Interpolator(values, is_secret=True)
        try:
            return {key: to_bytes(interpolator.text(to_text(made[key]))) for key in made}
        except ValueError as error:
            raise ApiError(Reason.BAD_REQUEST, f"services.{own.name}: {error}") from None

    for _ in range(templates.NESTING_MAX):
        references = expanded(own.referenceTemplates)
        if all(own.references.get(name) == value for name, value in references.items()):
            break
        own.references.update(references)
    own.files.update(expanded(own.fileTemplates))
