"""Give each service its role, and each volume its use.

No node can observe these, so a release decides them, shows them in its plan and stores them in its
spec. All code that treats the team's code and a database differently reads them from there.

A service gets its role from the first of these that applies:

1. The description states it, or the service has a release command or a check, which makes it code.
2. An earlier release has made it code or data, and its image comes from the same place.
3. It writes to a volume and is a store. That is a database by its name or its port, an image of
   someone else's that declares a VOLUME, or what a release command depends on. It is data.
4. Its image is the team's, because it was built or pushed here, has a commit as its tag, or comes
   from where the code does. If no image is, the visitors' requests lead to the code.
5. It is data if it writes to a volume that no code writes to, unless it is a web server.

A volume has assets if the code's image has files for browsers at its path, and another service
serves them or only reads them. So it has if the image has nothing there, and its name or its path
says that the code copies such files to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.messages import copy_of
from holdfast.api.values.names import HUB, STORED_IMAGES, image_repository
from holdfast.applications.model import asset_folders, descriptions, layouts, slots
from holdfast.applications.model.descriptions import code_of, written_volumes

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationService,
        ApplicationSpec,
        ApplicationVolume,
    )


class ServiceRole(StrEnum):
    """What a service is to its application."""

    CODE = "Code"
    """It starts after the release command, and a rollback always takes it back."""
    DATA = "Data"
    """It may convert its files, so it never runs twice and may keep a new image in a rollback."""
    OTHER = "Other"
    """It is neither, such as a proxy or a cache."""


class VolumeUse(StrEnum):
    """What a volume holds."""

    DATA = "Data"
    """Files that one pod must have for itself, such as a database's."""
    FILES = "Files"
    """Files that several pods share, such as uploads."""
    ASSETS = "Assets"
    """Files of the code's image that another service serves."""


class ApplicationRoles(NamedTuple):
    """The result of `decide`."""

    services: Mapping[str, ServiceRole]
    volumes: Mapping[str, VolumeUse]


_DATABASES = re.compile(
    "postgres|postgis|pgvector|timescale|mysql|mariadb|percona|mongo|redis|valkey|clickhouse"
    "|elasticsearch|opensearch|meilisearch|typesense|rabbitmq|minio"
)
_DATABASE_NAMES = re.compile(r"(.+[-_.])?(db|database)")
_DATABASE_PORTS = frozenset((1433, 3306, 5432, 5672, 5984, 6379, 7687, 9042, 9200, 26257, 27017))
_WEB_SERVERS = re.compile("nginx|openresty|caddy|traefik|haproxy|envoy|varnish")
_PROXY_NAMES = re.compile(f"{_WEB_SERVERS.pattern}|gateway|proxy")
_COMMIT_TAG = re.compile(r"[:._-](?=[0-9]*[a-f])[0-9a-f]{7,40}\Z")
_PUBLIC_PLACES = (f"{HUB}/library", "localhost")


def decide(spec: ApplicationSpec) -> ApplicationRoles:
    """Return the roles and the uses in a spec. Those that a release has stored in it stay."""
    roles = of_services(spec)
    users: dict[str, list[ApplicationService]] = {volume.name: [] for volume in spec.volumes}
    for service in spec.services:
        for name in {mount.volume for mount in service.mounts} & users.keys():
            users[name].append(service)
    uses = {each.name: _use_of(spec, each, users[each.name], roles) for each in spec.volumes}
    return ApplicationRoles(roles, uses)


def of_services(spec: ApplicationSpec) -> dict[str, ServiceRole]:
    """Return the part of `decide` that concerns the services."""
    roles = {each.name: role for each in spec.services if (role := _settled_role(spec, each))}
    undecided = [each for each in spec.services if each.name not in roles]
    return _with_evidence(spec, roles, undecided) if undecided else roles


def data_services(spec: ApplicationSpec) -> set[str]:
    """Return the services of the role Data, also of a spec that is not a release's."""
    return {name for name, role in of_services(spec).items() if role is ServiceRole.DATA}


def store(spec: ApplicationSpec) -> None:
    """Write the result of `decide` into a copy of a spec."""
    decided = decide(spec)
    for service in spec.services:
        service.resolvedRole = decided.services[service.name]
    for volume in spec.volumes:
        volume.resolvedUse = decided.volumes[volume.name]


def with_roles(spec: ApplicationSpec, running: ApplicationSpec) -> ApplicationSpec:
    """Return the spec of a new release, in which the uses follow from its roles and mounts.

    What evidence has made assets in the `running` spec stays that, also before an image is known.
    """
    result = copy_of(spec)
    assets = {e.name for e in running.volumes if e.resolvedUse == VolumeUse.ASSETS and not e.use}
    for volume in result.volumes:
        volume.resolvedUse = VolumeUse.ASSETS if volume.name in assets else ""
    store(result)
    return result


def inherit(service: ApplicationService, old: ApplicationService) -> None:
    """Give a copy of a described service the role that evidence has given to its earlier self.

    It is decided again for another program, and if the image was not known then.
    """
    service.ClearField("resolvedRole")
    is_built = service.HasField("build") and old.HasField("build")
    is_same = is_built or image_repository(service.image) == image_repository(old.image)
    still_fits = old.resolvedRole == ServiceRole.CODE or (
        old.resolvedRole == ServiceRole.DATA and _keeps_files(service, old)
    )
    if is_same and still_fits and old.HasField("resolvedImage") and not old.role:
        service.resolvedRole = old.resolvedRole


def _keeps_files(service: ApplicationService, old: ApplicationService) -> bool:
    """The volumes of an image's VOLUME are not described, and are added later."""
    has_files = written_volumes(service) or old.resolvedImage.volumes
    return descriptions.is_lasting(service) and bool(has_files)


def _settled_role(spec: ApplicationSpec, service: ApplicationService) -> ServiceRole | None:
    if service.role:
        return ServiceRole(service.role)
    if layouts.of(spec).code or service.releaseCommand or service.checkCommand:
        return ServiceRole.CODE
    return ServiceRole(service.resolvedRole) if service.resolvedRole in [*ServiceRole] else None


def _with_evidence(
    spec: ApplicationSpec,
    settled: Mapping[str, ServiceRole],
    undecided: Sequence[ApplicationService],
) -> dict[str, ServiceRole]:
    """Return all roles. `undecided` has the services that are not `settled`."""
    code = [each for each in spec.services if settled.get(each.name) is ServiceRole.CODE]
    migrated = {other.name for each in code if each.releaseCommand for other in each.dependsOn}
    known = {code_of(spec, each) for each in code}
    stores = {
        each.name
        for each in undecided
        if _has_files(each)
        if _is_database(each)
        or _DATABASE_NAMES.fullmatch(each.name)
        or (code_of(spec, each) not in known and (_has_own_volume(each) or each.name in migrated))
    }
    candidates = [each for each in undecided if each.name not in stores and not _is_database(each)]
    code += filter(_is_teams, candidates)
    code = code or [*_reached_by_visitors(spec, candidates)]
    known, places = {code_of(spec, each) for each in code}, {*map(_place_of, code)} - {""}
    code += (e for e in candidates if code_of(spec, e) in known or _place_of(e) in places)
    written = {name for each in code for name in written_volumes(each)}
    stores.update(
        each.name
        for each in undecided
        if _has_files(each) and written_volumes(each) - written and not _is_web_server(each)
    )
    return {
        **{each.name: ServiceRole.OTHER for each in undecided},
        **dict.fromkeys(stores, ServiceRole.DATA),
        **{each.name: ServiceRole.CODE for each in code},
        **settled,
    }


def _has_files(service: ApplicationService) -> bool:
    return descriptions.is_lasting(service) and bool(written_volumes(service))


def _programs_of(service: ApplicationService) -> list[str]:
    """Return the name of the program that a service starts, and that of a ready-made image."""
    image = [] if service.HasField("build") else [image_repository(service.image)]
    return [*map(posixpath.basename, [*service.entrypoint, *service.command][:1] + image)]


def _is_database(service: ApplicationService) -> bool:
    """An image that is built on a database's exposes the same port."""
    is_named = any(map(_DATABASES.match, _programs_of(service)))
    return is_named or not _DATABASE_PORTS.isdisjoint(service.resolvedImage.ports)


def is_data_server(service: ApplicationService) -> bool:
    """Return whether a service with data runs the program to which its declared ports belong.

    A helper often has a database's image, and so its EXPOSE, but another command.
    """
    word = next(iter((*service.entrypoint, *service.command)), "-")
    is_own = service.ports or word.startswith("-") or _DATABASES.match(posixpath.basename(word))
    return service.resolvedRole == ServiceRole.DATA and bool(is_own)


def _is_web_server(service: ApplicationService) -> bool:
    return any(map(_WEB_SERVERS.match, _programs_of(service)))


def is_proxy(service: ApplicationService) -> bool:
    """Return whether a service is a web server, which only its name shows if the team builds it."""
    return _is_web_server(service) or bool(_PROXY_NAMES.search(service.name))


def _has_own_volume(service: ApplicationService) -> bool:
    """Return whether someone else's image says that it keeps data, as most of those do that do."""
    is_foreign = not (_is_teams(service) or _is_web_server(service))
    return is_foreign and bool(service.resolvedImage.volumes)


def _is_teams(service: ApplicationService) -> bool:
    name = service.image.partition("@")[0]
    is_own = service.HasField("build") or name.startswith(STORED_IMAGES)
    return is_own or (":" in posixpath.basename(name) and bool(_COMMIT_TAG.search(name)))


def _place_of(service: ApplicationService) -> str:
    """Return the account or the private registry that has a service's image, or ""."""
    place = posixpath.dirname(image_repository(service.image))
    return "" if service.HasField("build") or place in _PUBLIC_PLACES else place


def _reached_by_visitors(
    spec: ApplicationSpec, candidates: Sequence[ApplicationService]
) -> Iterator[ApplicationService]:
    """Yield the candidates that answer the requests from outside, directly or behind a proxy."""
    entrances = [*filter(descriptions.is_served, spec.services)] or [
        each for each in spec.services if any(port.hostPort or port.nodePort for port in each.ports)
    ]
    proxies = [*filter(_is_web_server, entrances)]
    reached = {each.name for each in entrances}
    reached.update(other.name for each in proxies for other in each.dependsOn)
    is_unknown = any(not each.dependsOn for each in proxies)
    for service in (each for each in candidates if not _is_web_server(each)):
        if service.name in reached or (is_unknown and not _is_public(service)):
            yield service


def _is_public(service: ApplicationService) -> bool:
    return image_repository(service.image).startswith(f"{HUB}/library/")


def _use_of(
    spec: ApplicationSpec,
    volume: ApplicationVolume,
    users: Collection[ApplicationService],
    roles: Mapping[str, ServiceRole],
) -> VolumeUse:
    """Return the use of a volume that some services mount."""
    if (settled := volume.use or volume.resolvedUse) in [*VolumeUse]:
        return VolumeUse(settled)
    writers = (each for each in users if volume.name in written_volumes(each))
    is_per_slot = any(slots.pattern_for(each, volume) for each in users)
    if is_per_slot or any(roles[each.name] is ServiceRole.DATA for each in writers):
        return VolumeUse.DATA
    code = {each.name for each in users if roles[each.name] is ServiceRole.CODE}
    sources = asset_folders.sources_of(spec, volume, code) if code else ()
    if any(asset_folders.looks_like_assets(spec, volume, each) for each in sources):
        return VolumeUse.ASSETS
    if code and asset_folders.gets_copied_assets(spec, volume, code):
        return VolumeUse.ASSETS
    pods = sum(max(descriptions.replicas_of(each), 1) for each in users)
    return VolumeUse.FILES if pods > 1 or volume.shared else VolumeUse.DATA
