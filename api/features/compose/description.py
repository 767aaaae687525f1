"""Turn a Compose project into the description of an application.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from types import MappingProxyType
from typing import NamedTuple

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.features.applications.descriptions import Description
from holdfast.api.features.compose.loader import ProjectFiles
from holdfast.api.features.compose.projects import ComposeProject


class BuiltImage(NamedTuple):
    """An image that the client has built for a service."""

    image: str
    name: str = ""
    """The name that the project gives to it."""
    architecture: str = ""
    """The architecture to which its pods are tied, or "" if they need not be."""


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
    shares_files: bool = False
    """Whether the nodes see this machine's files, so that bind mounts need no copies."""
    claims: Container[str] = ()
    """The claims that the project has. One that has replaced a bind mount stays."""
    host_paths: Container[str] = ()
    """The node's paths that stay mounted, although a new bind mount of them would be copied."""
    nodes: Mapping[str, Sequence[str]] = MappingProxyType({})
    """The nodes that have the files of a service, for those that cannot run on any other."""


def describe_project(
    project: ComposeProject, files: ProjectFiles, options: DescribeOptions
) -> tuple[Description, list[str]]:
    """Return the description and the warnings. Raises one ApiError with all refused keys."""
    raise NotImplementedError


class SiteFlags(NamedTuple):
    """What `deploy` was told about a site. None stands for a flag that was not given."""

    name: str
    image: str
    host: str | None = None
    more_hosts: Sequence[str] = ()
    redirects: Sequence[str] = ()
    """Hosts that redirect to the site, in addition to those that already do."""
    issuer: str | None = None
    port: int | None = None
    health_path: str | None = None
    replicas: int | None = None
    variables: Mapping[str, bytes] | None = None
    volumes: Sequence[str] = ()
    """Paths that get a volume, in addition to those that already have one."""
    shared_volumes: Sequence[str] = ()
    """Those of `volumes` that several nodes may use at once, if they are new."""
    processes: Mapping[str, Sequence[str]] | None = None
    """The command of each process type in the Procfile, if a folder is deployed."""
    is_built: bool = False
    """Whether the image has just been built from a folder."""
    architecture: str = ""
    """The only one for which the image was built, if that is known."""
    backup: bool | None = None
    """Whether the namespace is backed up before each release command."""
    namespace: str = ""
    """For the commands that warnings suggest."""


def describe_site(flags: SiteFlags, previous: Description | None) -> tuple[Description, list[str]]:
    """Return a site's description and the warnings. Raises ApiError. A new site needs a host."""
    raise NotImplementedError
