"""The inputs and results that all parts of a conversion share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from holdfast.api.features.compose import names
from holdfast.api.features.compose.errors import invalid
from holdfast.api.features.compose.loader import ProjectFiles
from holdfast.api.features.compose.projects import ComposeProject
from holdfast.api.features.releases.records import API_VERSIONS

Tree = dict[str, Any]


@dataclass(frozen=True, slots=True)
class ServiceBuild:
    """An image that `up` has built."""

    image: str
    built_as: str
    """The name that the project gave it then, or "" if that was not recorded."""
    architecture: str
    """The architecture to which its pods are tied, or "" if they need not be."""
    port: int | None = None
    """The port that its Dockerfile names, if it has just been built."""
    volumes: Sequence[str] = ()
    """The paths of its VOLUME instructions, if it has just been built."""


@dataclass(frozen=True, slots=True)
class SiteLayout:
    """What sets the objects of a folder apart from those of a Compose file.

    A site has one Secret with variables, the label `app`, and no networks.
    """

    variables: Mapping[str, bytes] | None
    """The contents of that Secret, or None to leave it alone."""
    sets_port: bool
    """Whether its variables, given or stored, include PORT."""
    ingress_class: str
    prefers_previous_node: bool


@dataclass(frozen=True, slots=True)
class ConvertOptions:
    """What a conversion needs to know about the cluster."""

    namespace: str
    shares_files: bool = False
    """Whether the nodes see this machine's files, so that bind mounts need no copies."""
    tools_image: str = ""
    """An image with a static /bin/busybox. Without one, an image's own shell fills its volumes."""
    images: Mapping[str, str] = field(default_factory=dict)
    """The built image of each service that has one."""
    users: Mapping[str, str] = field(default_factory=dict)
    """The "UID:GID" of each service whose `user` is a name that was looked up in its image."""
    claim_sizes: Mapping[str, str] = field(default_factory=dict)
    """The requested storage of each claim that the project already has."""
    nodes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The nodes that have the files of a service, for those that cannot run on any other."""
    servers: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The image and command of each Deployment that is always restarted and has not needed it."""
    has_pool: bool = False
    """Whether the cluster has the storage class of replicated volumes."""
    shared_claims: Mapping[str, str] = field(default_factory=dict)
    """The class of each ReadWriteMany claim that the project already has."""
    compression: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """The compression annotation or "" of each live Ingress, by its service's label and name."""
    builds: Mapping[str, ServiceBuild] = field(default_factory=dict)
    """The build behind each of `images`."""
    site: SiteLayout | None = None
    secret_variables: Container[str] = ()
    """The services whose variables go into a Secret, and whose Traefik routes wait for the port.

    The others get the pod template that `convert` prints, which running pods may still have.
    """
    secrets: Container[str] = ()
    """The names of the Secrets that the project already has."""
    ports: Mapping[str, int] = field(default_factory=dict)
    """The port on which each Deployment with hosts already serves, by its name."""
    host_paths: Container[str] = ()
    """The node's paths that stay mounted, although a new bind mount of them would be copied."""
    keeps_bind_claims: bool = True
    """Whether a claim that has replaced a bind mount stays, although the path could be mounted."""
    rolls_back: bool = False
    """Whether every Deployment gets automatic rollbacks, as in `deploy`."""
    start_s: float = 0.0
    """The time that the user allows for the start of a pod, or 0 if none was named."""
    deadlines: Mapping[str, str] = field(default_factory=dict)
    """The progress deadline that each Deployment already has, by its name."""


@dataclass(slots=True)
class ComposeConversion:
    """A conversion in progress, and its result."""

    project: ComposeProject
    options: ConvertOptions
    files: ProjectFiles
    objects: dict[tuple[str, str], Tree] = field(default_factory=dict)
    """The objects by kind and name."""
    warnings: list[str] = field(default_factory=list)
    """One sentence for each key or value that is not honored."""
    errors: list[str] = field(default_factory=list)
    """One sentence for each that would thereby lose data, open access or skip work."""
    _origins: dict[tuple[str, str], str] = field(default_factory=dict)
    services: Sequence[str] = ()
    """The services that become workloads."""

    def warn(self, key: str, reason: str) -> None:
        """Record that a key, such as "services.db.init", is not honored as written."""
        if (text := f"{key}: {reason}") not in self.warnings:
            self.warnings.append(text)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key must change, and how. The conversion goes on, to find the others."""
        if (text := f"{key}: {reason}") not in self.errors:
            self.errors.append(text)

    def labels(self, service: str = "") -> dict[str, str]:
        """Return the labels of the project, or of one of its services."""
        if self.options.site is not None:
            return {names.SITE_LABEL: service or self.project.name}
        labels = {names.PROJECT_LABEL: names.label_value(self.project.name)}
        return labels | ({names.SERVICE_LABEL: names.label_value(service)} if service else {})

    def name_of(self, service: str) -> str:
        """Return the name of a service's workload and container."""
        return service if self.options.site is not None else names.object_name(service)

    def selector(self, service: str) -> dict[str, str]:
        """Return the labels of the pods that run a service."""
        return self.labels(self.project.pod_of(service))

    def add(self, origin: str, kind: str, name: str, body: Tree, service: str = "") -> Tree:
        """Add and return an object, or return the one that `origin` added before.

        `origin` is the Compose key that needs the object. Raises ApiError if another key has
        already taken the name.
        """
        if (other := self._origins.setdefault((kind, name), origin)) != origin:
            reason = f'it and {other} both become the {kind} "{name}"; rename one of them'
            raise invalid(f"{self.project.source}: {origin}", reason)
        labels = names.site_labels(self.project.name) if self.options.site else self.labels(service)
        metadata = {"name": name, "namespace": self.options.namespace, "labels": labels}
        header = {"apiVersion": API_VERSIONS[kind], "kind": kind, "metadata": metadata}
        return self.objects.setdefault((kind, name), header | body)


@dataclass(slots=True)
class PodDraft:
    """The pod of one service, while its parts are filled in."""

    conversion: ComposeConversion
    name: str
    """The service's name in the Compose file."""
    service: Tree
    replicas: int
    container: Tree = field(default_factory=dict)
    spec: Tree = field(default_factory=dict)
    labels: dict[str, str] = field(default_factory=dict)
    is_exclusive: bool = False
    """Whether an old and a new pod must not run together, because of a port or a volume."""
    holds_host_port: bool = False
    """Whether they cannot even if the user wishes, because they would need the same port."""
    annotations: dict[str, str] = field(default_factory=dict)
    """The annotations of the pod that Holdfast adds."""

    def warn(self, key: str, reason: str) -> None:
        """Record that a key of this service is not honored as written."""
        self.conversion.warn(f"services.{self.name}.{key}", reason)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key of this service must change, and how."""
        self.conversion.refuse(f"services.{self.name}.{key}", reason)


def compact(tree: Tree) -> Tree:
    """Return a mapping without the entries that are None, false or empty. Zero is kept."""
    return {key: value for key, value in tree.items() if value or type(value) is int}
