"""What `holdfast app` changes on top of a description: variables and hosts.

A client chooses the services and makes the overrides. The leader applies them to the description
that is in effect when their release begins, and carries them over to later descriptions (I20).
Every function raises ApiError, which never quotes a value.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Self

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationService,
    ApplicationSpec,
    ApplicationValues,
    HostOverride,
    ServiceValues,
    VariableOverride,
)
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import exposure
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.values import names as name_rules
from holdfast.applications.model import (
    changes,
    descriptions,
    edited_hosts,
    layouts,
    names,
    objects,
    roles,
)
from holdfast.applications.model.descriptions import Description, ServiceMode, code_of
from holdfast.applications.model.merge import EditConflict
from holdfast.applications.model.roles import ServiceRole

if TYPE_CHECKING:
    from holdfast.applications.model.observation import ObservedApplication


def editable(description: Description) -> Description:
    """Return a copy of a description that the caller may modify."""
    spec, values, current = description
    return Description(copy_of(spec), copy_of(values), copy_of(current))


def own_values(description: Description, service: str) -> ServiceValues:
    """Return the values of a service in a copy of a description, for a change in place."""
    found = (each for each in description.values.services if each.name == service)
    return next(found, None) or description.values.services.add(name=service)


def find_service(spec: ApplicationSpec, name: str = "") -> ApplicationService:
    """Return the service or the process type of that name, or else the main service."""
    if not name:
        return max(code_services(spec), key=_rank)
    for service in spec.services:
        if name in (service.name, service.process, descriptions.container_name(spec, service.name)):
            return service
    raise _service_error(spec, f'there is no service "{name}"')


def code_services(spec: ApplicationSpec, named: Sequence[str] = ()) -> list[ApplicationService]:
    """Return the named services, or else all that run the application's main program.

    That is its code. Without any, it is what visitors reach, or the only program that there is.
    """
    if named:
        return [*{each.name: each for each in (find_service(spec, n) for n in named)}.values()]
    lasting = [each for each in spec.services if each.mode != ServiceMode.JOB or each.schedule]
    role_of = roles.of_services(spec)
    code = [each for each in lasting if role_of[each.name] is ServiceRole.CODE]
    preferences = (
        [each for each in code if each.releaseCommand],
        code,
        [s for s in lasting if role_of[s.name] is ServiceRole.OTHER or descriptions.is_served(s)],
        lasting,
    )
    chosen = next(filter(None, preferences), [])
    codes = {code_of(spec, each) for each in chosen}
    if len(codes) != 1:
        raise _service_error(spec, "there is no single main service")
    return [each for each in code or lasting if code_of(spec, each) in codes]


def _rank(service: ApplicationService) -> tuple[bool, ...]:
    return service.HasField("http"), bool(service.releaseCommand), not service.schedule


def _service_error(spec: ApplicationSpec, problem: str) -> ApiError:
    if not (listed := ", ".join(sorted(each.name for each in spec.services))):
        return ApiError(Reason.NOT_FOUND, "the application has no service: deploy it again")
    return ApiError(Reason.BAD_REQUEST, f"{problem}: give --service with one of {listed}")


def check_names(variables: Iterable[str]) -> None:
    """Raise ApiError unless each name can be a variable's and a key of a Secret."""
    if any(name_rules.env(name) or name_rules.config_key(name) for name in variables):
        message = "a variable's name may have only letters, digits, _, - and ."
        raise ApiError(Reason.BAD_REQUEST, message)


def changing_variables(
    spec: ApplicationSpec, variables: Mapping[str, bytes | None], services: Sequence[str] = ()
) -> tuple[ApplicationOverrides, ApplicationValues]:
    """Return the request that sets variables, and removes those whose value is None.

    Without `services`, they are stored variables.
    """
    check_names(variables)
    targets = [each.name for each in code_services(spec, services)] if services else []
    if services and layouts.of(spec).variables_holder:
        message = "all processes of a site share their variables: omit --service"
        raise ApiError(Reason.BAD_REQUEST, message)
    assigned = {name: value for name, value in variables.items() if value is not None}
    overrides, values = (
        ApplicationOverrides(),
        ApplicationValues(stored={} if targets else assigned),
    )
    for service in targets:
        values.services.add(name=service, overrides=assigned)
    for service in targets or [""]:
        for name in sorted(variables):
            overrides.variables.add(
                service=service or None, name=name, removed=name not in assigned
            )
    return overrides, values


def adding_host(
    spec: ApplicationSpec, host: str, service: str = "", *, redirects: bool
) -> ApplicationOverrides:
    """Return the request that serves a host, or redirects it to the service's first one."""
    if not exposure.is_host(host):
        raise ApiError(Reason.BAD_REQUEST, f'"{host}" is not a lowercase DNS name')
    served = [each for each in spec.services if each.HasField("http")]
    if len(served) > 1 and not service:
        listed = ", ".join(each.name for each in served)
        message = f"several services have hosts: give --service with one of {listed}"
        raise ApiError(Reason.BAD_REQUEST, message)
    name = (served[0] if served and not service else find_service(spec, service)).name
    return ApplicationOverrides(hosts=[HostOverride(service=name, host=host, redirect=redirects)])


def removing_host(
    spec: ApplicationSpec, current: ApplicationOverrides, host: str, *, is_copy: bool = False
) -> ApplicationOverrides:
    """Return the request that ends the service of a host. `current` is a release's status's."""
    service = hosts_of(spec, current, is_copy=is_copy).get(host)
    if service is None:
        raise ApiError(Reason.NOT_FOUND, f"the application has no host {host}")
    return ApplicationOverrides(hosts=[HostOverride(service=service, host=host, removed=True)])


def hosts_of(
    spec: ApplicationSpec, current: ApplicationOverrides, *, is_copy: bool = False
) -> dict[str, str]:
    """Return the service of each host that is served or redirected, without those of routes."""
    description = Description(spec, ApplicationValues(), current)
    hosts: dict[str, str] = {}
    for service in spec.services:
        http = descriptions.hosts_of(description, service.name, is_copy=is_copy)
        hosts |= dict.fromkeys((*http.hosts, *http.redirects), service.name)
    return hosts


def services_in(request: ApplicationOverrides) -> set[str]:
    """Return the services that some overrides concern."""
    named = {each.service for each in request.variables if each.service}
    return named | {each.service for each in request.hosts}


def applied(
    current: Description,
    request: ApplicationOverrides,
    values: ApplicationValues,
    observed: ObservedApplication,
) -> Description:
    """Return a description with the overrides of a request, whose values are `values`.

    It leaves out the stored variables.
    """
    if unknown := services_in(request) - {each.name for each in current.spec.services}:
        raise _service_error(current.spec, f'there is no service "{min(unknown)}"')
    _check_variables(current, request, observed)
    result = editable(current)
    given = {each.name: dict(each.overrides) for each in values.services}
    with VariableEditor(result) as editor:
        for variable in (each for each in request.variables if each.service):
            value = given.get(variable.service, {}).get(variable.name, b"")
            editor.set(variable.service, variable.name, None if variable.removed else value)
    for host in request.hosts:
        is_copy = bool(observed.copied_from)
        is_described = host.host in hosts_of(result.spec, result.overrides, is_copy=is_copy)
        # The planner takes a host that was added by hand out of its Ingress.
        if is_described or not (host.removed and edited_hosts.serving(observed.live, host.host)):
            _apply_host(result, host, is_copy=is_copy)
    return result


def _check_variables(
    current: Description, request: ApplicationOverrides, observed: ObservedApplication
) -> None:
    known: set[str] = set()
    variables = [each for each in request.variables if each.service]
    for name in dict.fromkeys(each.service for each in variables):
        service = descriptions.service_of(current.spec, name)
        if descriptions.workload_of(current.spec, service)[0] == "Job":
            message = f"{name} runs to completion: change its file instead"
            raise ApiError(Reason.BAD_REQUEST, message)
        known |= descriptions.variables_of(current, name).keys()
        known |= live_variables(current.spec, service, observed)
    for variable in variables:
        if variable.removed and variable.name not in known:
            raise ApiError(Reason.NOT_FOUND, f"the variable {variable.name} is not set")


def live_variables(
    spec: ApplicationSpec, service: ApplicationService, observed: ObservedApplication
) -> set[str]:
    """Return the names of the variables in a service's objects, including those of edits."""
    containers = objects.containers_of(observed.live.get(descriptions.workload_of(spec, service)))
    inline = {entry["name"] for container in containers for entry in container.get("env", ())}
    return inline | observed.stored_variables(spec, service.name).keys()


class VariableEditor:
    """Changes the overrides of variables in a copy of a description, each in constant time.

    Use it in a `with` statement. The description's list of overrides is out of date until that
    ends, and nothing else may change the list or add a service's values meanwhile.
    """

    def __init__(self, description: Description) -> None:
        self._description, self._layout = description, layouts.of(description.spec)
        self._values = {own.name: own for own in reversed(description.values.services)}
        self._overrides: dict[tuple[str, str], list[VariableOverride]] = {}
        for each in description.overrides.variables:
            self._overrides.setdefault(self._key(each.service, each.name), []).append(each)
        self._has_set = False

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        variables = self._description.overrides.variables
        if not self._has_set:
            remove_where(variables, lambda v: self._key(v.service, v.name) not in self._overrides)
            return
        kept = [copy_of(each) for found in self._overrides.values() for each in found]
        del variables[:]
        variables.extend(sorted(kept, key=lambda each: (each.service, each.name)))

    def _key(self, service: str, name: str) -> tuple[str, str]:
        return self._layout.holder_of(service), name

    def set(self, service: str, name: str, value: bytes | None) -> None:
        """Override a variable. None removes it."""
        self.clear(service, name)
        override = VariableOverride(service=service, name=name, removed=value is None)
        self._overrides[self._key(service, name)], self._has_set = [override], True
        if value is None:
            return
        if service not in self._values:
            self._values[service] = self._description.values.services.add(name=service)
        self._values[service].overrides[name] = value

    def clear(self, service: str, name: str) -> None:
        """End the override of a variable."""
        for each in self._overrides.pop(self._key(service, name), ()):
            if each.service in self._values:
                self._values[each.service].overrides.pop(name, None)


def _apply_host(description: Description, change: HostOverride, *, is_copy: bool) -> None:
    spec, _, current = description
    service, host = descriptions.service_of(spec, change.service), change.host
    http = descriptions.hosts_of(description, service.name, is_copy=is_copy)
    if change.removed:
        if host not in (*http.hosts, *http.redirects):
            raise ApiError(Reason.NOT_FOUND, f"the application has no host {host}")
        if http.hosts == [host]:
            name = descriptions.container_name(spec, service.name)
            message = f"{host} is the only host of ingress/{name}: add another one first"
            raise ApiError(Reason.BAD_REQUEST, message)
    elif not service.HasField("http") or (change.redirect and not http.hosts):
        message = (
            f"{service.name} has no host yet: give it one under x-holdfast.hosts, and deploy it"
        )
        raise ApiError(Reason.BAD_REQUEST, message)
    elif host in (http.redirects if change.redirect else http.hosts):
        return
    elif host in hosts_of(spec, current, is_copy=is_copy):
        message = f"the application already has {host}: remove it first"
        raise ApiError(Reason.ALREADY_EXISTS, message)
    for earlier in [*current.hosts]:
        if (earlier.service, earlier.host) == (service.name, host):
            current.hosts.remove(earlier)
    current.hosts.append(change)
    if layouts.of(spec).absorbs_hosts and not is_copy:
        service.http.CopyFrom(descriptions.hosts_of(description, service.name))
        del current.hosts[:]


def carried(
    previous: Description,
    described: Description,
    predecessors: Mapping[str, str],
    *,
    selected: Container[str],
    forces_conflicts: bool,
    is_copy: bool,
) -> tuple[Description, list[str]]:
    """Return a new description with the overrides of the previous one, and the warnings.

    A value that was set stays, unless it `forces_conflicts`. A removal ends if the description has
    changed in its place. The overrides of a service that has left are kept for its return, and its
    successor, which `predecessors` shows, gets them too.
    """
    result = editable(described)
    heirs = {each.name: [each.name] for each in previous.spec.services}
    for name, predecessor in predecessors.items():
        heirs[predecessor].append(name)
    if previous.overrides.variables:
        _carry_variables(previous, result, heirs, selected, forced=forces_conflicts)
    conflicts: dict[names.ObjectName, list[EditConflict]] = {}
    for host in (each for each in previous.overrides.hosts if each.service not in predecessors):
        for service in heirs.get(host.service, [host.service]):
            inherited = copy_of(host)
            inherited.service = service
            if is_copy or _keeps_host(inherited, result.spec, conflicts, forced=forces_conflicts):
                result.overrides.hosts.append(inherited)
    return result, [
        text for each in conflicts.items() for text in changes.describe_conflicts(*each)
    ]


def _carry_variables(
    previous: Description,
    result: Description,
    heirs: Mapping[str, Sequence[str]],
    selected: Container[str],
    *,
    forced: bool,
) -> None:
    """Give a copy of a new description the variables that were overridden in the previous one."""
    old, new = (described_variables(each) for each in (previous, result))
    earlier, ended = descriptions.values_by_service(previous), set()
    with VariableEditor(result) as editor:
        # What a service had when it last bore its name yields to what it has had since.
        for variable in sorted(previous.overrides.variables, key=lambda v: v.service in heirs):
            name = variable.name
            value = earlier[variable.service].overrides.get(name)
            for service in heirs.get(variable.service, [variable.service]):
                wanted = new[service].get(name, value) if service in selected else value
                # An empty value changes nothing, because a clone without `.env` describes that.
                was = old.get(variable.service, {name: wanted}).get(name)
                is_new = bool(wanted) and wanted != was
                if wanted != value and (forced or (variable.removed and is_new)):
                    editor.clear(service, name)
                    ended.add((name, value))
                else:
                    editor.set(service, name, value)
    values = descriptions.values_by_service(result)
    with VariableEditor(result) as editor:
        for variable in (each for each in result.overrides.variables if each.service not in new):
            service, name = variable.service, variable.name
            if (name, values[service].overrides.get(name)) in ended:
                editor.clear(service, name)


def described_variables(description: Description) -> dict[str, dict[str, bytes]]:
    """Return the variables of each service, without the overrides."""
    plain = description._replace(overrides=ApplicationOverrides())
    found = {}
    for service in description.spec.services:
        try:
            found[service.name] = descriptions.variables_of(plain, service.name)
        except ApiError:  # An override may stand in for the missing value, or the compiler says so.
            found[service.name] = {}
    return found


def _keeps_host(
    override: HostOverride,
    spec: ApplicationSpec,
    conflicts: dict[names.ObjectName, list[EditConflict]],
    *,
    forced: bool,
) -> bool:
    """Return whether the override of a host outlasts a new spec, and note a conflict with it."""
    if override.host not in hosts_of(spec, ApplicationOverrides()):
        return not override.removed
    if override.removed:
        key = "Ingress", descriptions.container_name(spec, override.service)
        conflict = EditConflict(f"spec.rules[{override.host}]", is_kept=not forced)
        conflicts.setdefault(key, []).append(conflict)
    return override.removed and not forced
