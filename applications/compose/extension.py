"""The settings of a service that Compose lacks, which are under its key `x-holdfast`.

`schema` has checked each value. This module checks that they fit together.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import difflib
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.applications.compose.errors import invalid
from holdfast.applications.compose.sections import EXTENSION
from holdfast.applications.model.descriptions import ISSUER
from holdfast.applications.model.validation import HOSTS_MAX

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject
    from holdfast.applications.compose.reading import ProjectReading


class ServiceSettings(NamedTuple):
    """The value of `x-holdfast`."""

    hosts: Sequence[str] = ()
    redirects: Sequence[str] = ()
    """Further hosts, which redirect to the first of `hosts`."""
    port: int | None = None
    passthrough: bool = False
    """Whether the service serves HTTPS on `port`, with its own certificate."""
    issuer: str = ISSUER
    health_path: str = ""
    release: str = ""
    """The release command, quoted as for a shell."""
    check: str = ""
    """The command that runs once the new code is live, quoted likewise."""
    role: str = ""
    backup: bool = False
    """Whether the namespace is backed up before the release commands run."""
    schedule: str = ""
    time_zone: str = ""


def settings_of(service: Mapping[str, Any]) -> ServiceSettings:
    """Return a service's settings, with the defaults."""
    given = service.get(EXTENSION, {})
    settings = ServiceSettings(**{k: given[k] for k in ServiceSettings._fields if k in given})
    return settings._replace(
        hosts=[*dict.fromkeys(settings.hosts)], redirects=[*dict.fromkeys(settings.redirects)]
    )


def first_namers(project: ComposeProject) -> dict[str, str]:
    """Return, for each host and redirect, the first service in order of name that has it."""
    last_first = sorted(project.services, reverse=True)
    return {host: name for name in last_first for host in _all_hosts(project.services[name])}


def check(project: ComposeProject, name: str, namers: Mapping[str, str], *, is_job: bool) -> None:
    """Raise ApiError for a setting of a service that could have no effect.

    `namers` is the result of `first_namers`.
    """
    service = project.services[name]
    given, settings = service.get(EXTENSION, {}), settings_of(service)
    is_alone = project.pod_of(name) == name and name not in project.guests
    is_reachable = project.pod_of(name) == name and service.get("network_mode") != "none"
    taken = {host for host in _all_hosts(service) if namers[host] != name}
    repeated = sorted(taken | {*settings.hosts} & {*settings.redirects})
    rules = (
        ("redirects port passthrough issuer health_path", not settings.hosts, "it needs hosts"),
        ("passthrough", settings.passthrough and not settings.port, "it needs a port"),
        ("health_path", settings.passthrough, "the gateway passes HTTPS through unopened"),
        ("backup", settings.backup and not settings.release, "it needs a release command"),
        ("time_zone", not settings.schedule, "it needs a schedule"),
        ("hosts schedule release check", is_job, "the service runs to completion"),
        ("hosts", bool(settings.schedule), "a service with a schedule serves no requests"),
        ("check", bool(settings.schedule), "a service with a schedule is never live"),
        ("hosts", not is_reachable, "the service has no network of its own"),
        ("schedule release check", not is_alone, "the service shares a pod with another"),
        ("hosts", len(settings.hosts) > HOSTS_MAX, f"there are more than {HOSTS_MAX}"),
        ("redirects", len(settings.redirects) > HOSTS_MAX, f"there are more than {HOSTS_MAX}"),
        ("redirects", "*" in "".join(settings.hosts[:1]), "the first host is a wildcard"),
        ("hosts", bool(repeated), f"{''.join(repeated[:1])} is named twice"),
    )
    for keys, applies, reason in rules:
        for key in keys.split():
            if applies and key in given:
                raise invalid(f"{project.source}: services.{name}.{EXTENSION}.{key}", reason)


def check_top_level(reading: ProjectReading) -> None:
    """Refuse a setting at the top of the file, unless that may be the anchor of a service's."""
    given, services = reading.project.model.get(EXTENSION), reading.project.services.values()
    used = {key for service in services for key in service.get(EXTENSION, ())}
    if not isinstance(given, dict):
        return
    for key in given:
        near = difflib.get_close_matches(key, ServiceSettings._fields, 1, 0.85)
        if near and key not in used:
            place = f"services.NAME.{EXTENSION}.{near[0]}"
            reading.refuse(f"{EXTENSION}.{key}", f"it has no effect here; move it to {place}")


def _all_hosts(service: Mapping[str, Any]) -> set[str]:
    settings = settings_of(service)
    return {*settings.hosts, *settings.redirects}
