"""The state that all parts share while a Compose project is described.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.applications.v1.applications_pb2 import (
    ApplicationService,
    ApplicationSpec,
    ServiceHttp,
    ServiceMount,
)
from holdfast.api.messages import remove_where
from holdfast.api.podsecurity.namespace_policy import NamespacePolicy
from holdfast.applications.model.descriptions import Description

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import (
        ApplicationVolume,
        ServiceValues,
    )
    from holdfast.applications.compose.folders import PackedFolder
    from holdfast.applications.compose.loader import ProjectFiles
    from holdfast.applications.compose.projects import ComposeProject

Tree = dict[str, Any]
"""A part of the loader's model."""
ONLY_IN_DEPLOY = "ignored, as in Docker Compose: only `holdfast deploy` reads the file as a stack"


class BuiltImage(NamedTuple):
    """An image that the client has built for a service."""

    image: str
    name: str = ""
    """The name that the project gives to it."""
    architecture: str = ""
    """The architecture to which its pods are tied, or "" if they need not be."""


class HostFlags(NamedTuple):
    """What `deploy` was told about serving a project. None stands for a flag that was not given."""

    hosts: Sequence[str] = ()
    redirects: Sequence[str] = ()
    service: str = ""
    port: int | None = None
    issuer: str | None = None
    health_path: str | None = None
    passthrough: bool | None = None

    @property
    def is_given(self) -> bool:
        """Whether there is any of these flags."""
        return any(self) or self.health_path is not None or self.passthrough is not None


class DescribeOptions(NamedTuple):
    """What a description depends on besides the project's files."""

    services: Sequence[str] | None = None
    """The result of `ComposeProject.select`. None stands for the active services."""
    builds: Mapping[str, BuiltImage] = MappingProxyType({})
    """The built image of each service that has one."""
    previous: ApplicationSpec | None = None
    """The spec that is in effect, if there is one."""
    rolls_back: bool = False
    """Whether a failure rolls the release back, as in `deploy`."""
    leaves_stopped: bool = False
    """Whether a service without a restart policy is not restarted, as in `compose up`."""
    shares_files: bool = False
    """Whether the nodes see this machine's files, so that bind mounts need no copies."""
    claims: Container[str] = ()
    """The claims that the project has. One that has replaced a bind mount stays."""
    host_paths: Mapping[str, bool] = MappingProxyType({})
    """The node's paths that its workloads write to, and whether one of these has pods."""
    leaves_nodes: bool = False
    """Whether the owner has agreed that folders which were paths of a node no longer are."""
    pack: Callable[[PackedFolder], str] | None = None
    """Returns the name of the image that the client will make. `convert` can make none."""
    private_files: Collection[str] = ()
    """The env files and kubeconfigs that the command has read, which no folder takes along."""
    nodes: Mapping[str, Sequence[str]] = MappingProxyType({})
    """The nodes that have the files of a service, for those that cannot run on any other."""
    promoted: Description | None = None
    """What runs in another environment. Its copies of the project's folders replace those here."""
    host_flags: HostFlags = HostFlags()
    namespace: str = ""
    policy: NamespacePolicy = NamespacePolicy()
    """What that namespace allows."""

    @property
    def is_stack(self) -> bool:
        """Whether the keys and placeholders that only Swarm knows are honored."""
        return not self.leaves_stopped


@dataclass(slots=True)
class ProjectReading:
    """The description of a project, while it is filled in."""

    project: ComposeProject
    files: ProjectFiles
    options: DescribeOptions
    services: Sequence[str] = ()
    """The services that it will have."""
    spec: ApplicationSpec = field(default_factory=ApplicationSpec)
    warnings: list[str] = field(default_factory=list)
    """One sentence for each key or value that is not honored."""
    errors: list[str] = field(default_factory=list)
    """One sentence for each that would thereby lose data, open access or skip work."""
    flagged: dict[str, bool] = field(default_factory=dict)
    """The services whose hosts come from flags, and whether their ports do too."""
    own_https: dict[str, ServiceHttp] = field(default_factory=dict)
    """The `httpsPort` and the `challengePort` of each served service that has them."""
    _origins: dict[tuple[str, str], str] = field(default_factory=dict)

    def warn(self, key: str, reason: str) -> None:
        """Record that a key, such as "services.db.init", is not honored as written."""
        if (text := f"{key}: {reason}") not in self.warnings:
            self.warnings.append(text)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key must change, and how. The reading goes on, to find the others."""
        if (text := f"{key}: {reason}") not in self.errors:
            self.errors.append(text)

    def earlier_service(self, name: str) -> ApplicationService:
        """Return a service of the release in effect, or else an empty message."""
        services = (self.options.previous or ApplicationSpec()).services
        return next((each for each in services if each.name == name), ApplicationService())

    def take_name(self, origin: str, name: tuple[str, str]) -> None:
        """Give a kind's name to the key `origin`, or refuse that key if another one has it."""
        if (other := self._origins.setdefault(name, origin)) != origin:
            reason = f'it and {other} both become the {name[0]} "{name[1]}"; rename one of them'
            self.refuse(origin, reason)

    def add_volume(self, origin: str, volume: ApplicationVolume) -> str:
        """Add a volume, unless the key `origin` has added it before, and return its name."""
        self.take_name(origin, ("volume", volume.name))
        if all(other.name != volume.name for other in self.spec.volumes):
            self.spec.volumes.append(volume)
        return volume.name


class ServiceReading(NamedTuple):
    """The description of one service, while it is filled in."""

    reading: ProjectReading
    name: str
    model: Tree
    """The service in the Compose file."""
    spec: ApplicationService
    values: ServiceValues

    def earlier_mount(self, path: str) -> ServiceMount:
        """Return what the release in effect mounts at a path, or else an empty message."""
        mounts = self.reading.earlier_service(self.name).mounts
        return next((mount for mount in mounts if mount.path == path), ServiceMount())

    def add_mount(self, mount: ServiceMount) -> None:
        """Add a mount, unless the service has it already. Another one at its path is refused."""
        mounts = self.spec.mounts
        if any(other.path == mount.path and other != mount for other in mounts):
            self.refuse("volumes", f"{mount.path} has several mounts; remove all but one")
        remove_where(mounts, lambda other: other.path == mount.path)
        mounts.append(mount)

    def warn(self, key: str, reason: str) -> None:
        """Record that a key of this service is not honored as written."""
        self.reading.warn(f"services.{self.name}.{key}", reason)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key of this service must change, and how."""
        self.reading.refuse(f"services.{self.name}.{key}", reason)
