"""Split a description into parts that can be compiled on their own. Most parts are one service.

Services are in one part if the objects of one depend on more of the other than its own settings:
they share a pod, a name, a volume, a Secret of files, a node's path or their variables. If you let
the compiler read something new of another service, add it here.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationOverrides,
    ApplicationService,
    ApplicationSpec,
    ApplicationValues,
)
from holdfast.api.messages import copy_of
from holdfast.applications.model import descriptions, layouts, names, placement
from holdfast.applications.model.descriptions import Description

if TYPE_CHECKING:
    from holdfast.applications.model.facts import CompileFacts


class ApplicationPart(NamedTuple):
    """All that the compiler gets of a description in order to compile some of its services."""

    services: Sequence[str]
    """Their names, in order."""
    description: Description
    """It has these services, those on which they depend, and what all of them refer to."""
    window_s: int | None
    """`descriptions.stated_watch_s` of the whole application."""


def split(description: Description, facts: CompileFacts) -> Iterator[ApplicationPart]:
    """Yield the parts of a description that is defaulted and valid."""
    spec, window_s = description.spec, descriptions.stated_watch_s(description.spec)
    if layouts.of(spec).variables_holder:
        yield ApplicationPart(sorted(each.name for each in spec.services), description, window_s)
        return
    index = _DescriptionIndex(description)
    for services in _connected(spec, facts):
        yield ApplicationPart(services, index.excerpt(services), window_s)


def _connected(spec: ApplicationSpec, facts: CompileFacts) -> list[list[str]]:
    """Return the services in groups that share nothing with each other."""
    users: dict[tuple[str, str], list[str]] = {}
    for service in spec.services:
        for shared in {*_shared_by(service)}:
            users.setdefault(shared, []).append(service.name)
    links = [*users.values(), *([*each.services] for each in placement.find_groups(spec, facts))]
    groups = {service.name: [service.name] for service in spec.services}
    for first, *others in links:
        for other in others:
            if groups[first] is not groups[other]:
                smaller, larger = sorted((groups[first], groups[other]), key=len)
                larger += smaller
                groups |= dict.fromkeys(smaller, larger)
    return [sorted(group) for name, group in groups.items() if name == group[0]]


def _shared_by(service: ApplicationService) -> Iterator[tuple[str, str]]:
    """Yield what a service may have in common with others, each with the kind of thing it is."""
    name = service.name
    for other in (name, descriptions.pod_of(service), names.one_off_label(names.label_value(name))):
        yield "service", other
    for host in (name, names.object_name(name), *service.aliases):
        yield "host", host.lower()
    for mount in service.mounts:
        if mount.volume:
            yield "volume", mount.volume
        if mount.secretName:
            yield "files", mount.secretName


class _DescriptionIndex:
    """The contents of a description by name."""

    def __init__(self, description: Description) -> None:
        spec, self._salt = description.spec, description.values.salt
        self._services = {each.name: each for each in spec.services}
        self._volumes = {each.name: each for each in spec.volumes}
        self._networks = {each.name: each for each in spec.networks}
        self._values = descriptions.values_by_service(description)
        self._overrides = {name: ApplicationOverrides() for name in self._services}
        for variable in description.overrides.variables:
            if variable.service in self._overrides:
                self._overrides[variable.service].variables.append(variable)
        for host in description.overrides.hosts:
            if host.service in self._overrides:
                self._overrides[host.service].hosts.append(host)
        self._empty = copy_of(spec)
        for field in ("services", "volumes", "networks"):
            self._empty.ClearField(field)

    def excerpt(self, members: Sequence[str]) -> Description:
        """Return the description of some services, with what they need of the others."""
        needs = [each for name in members for each in self._services[name].dependsOn]
        needs = [each for each in needs if each.name in self._services]
        services = [self._services[n] for n in sorted({*members, *(each.name for each in needs)})]
        volumes = {mount.volume for each in services for mount in each.mounts if mount.volume}
        networks = {network for name in members for network in self._services[name].networks}
        spec = copy_of(self._empty)
        spec.services.extend(services)
        spec.volumes.extend(self._volumes[name] for name in sorted(volumes))
        spec.networks.extend(self._networks[name] for name in sorted(networks))
        values, overrides = ApplicationValues(salt=self._salt), ApplicationOverrides()
        for name in sorted({*members, *(each.name for each in needs if each.restart)}):
            values.services.append(self._values[name])
            overrides.MergeFrom(self._overrides[name])
        return Description(spec, values, overrides)
