"""The state that all parts of a compilation share.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, TypeVar

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.meta.v1.meta_pb2 import LabelSelector
from holdfast.applications.model import descriptions, layouts, names, overlaps

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.api.messages import ApiObject
    from holdfast.api.objects.pods.volume_fills import VolumeFill
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.model.facts import CompileFacts

OUTPUT_BYTES_MAX = 32 << 20
"""The limit on all objects together. A small description can use a large value many times."""
_Object = TypeVar("_Object", bound="ApiObject")
Position = tuple[int, str]
"""A pass of the compiler, and the service that it is at. Warnings are in this order."""


class OutputLimitError(Exception):
    """Ends a compilation whose objects exceed `OUTPUT_BYTES_MAX`."""


class Compilation:
    """A compilation in progress. Its description is defaulted and valid."""

    def __init__(self, description: Description, facts: CompileFacts, window_s: int | None) -> None:
        self.description = description
        self.facts = facts
        self.spec: ApplicationSpec = description.spec
        self.layout = layouts.of(self.spec)
        self.services = {service.name: service for service in self.spec.services}
        self.volumes = {volume.name: volume for volume in self.spec.volumes}
        self.exclusive_volumes = overlaps.exclusive_volumes(self.spec)
        """By service, the volumes to which no second pod of it may write."""
        headless = (service for service in self.spec.services if service.headless)
        self.headless_aliases = {alias.lower() for each in headless for alias in each.aliases}
        self.object_names = set(map(names.object_name, self.services))
        """The names of the services' own objects."""
        self.window_s = window_s
        """The longest time for which a service of the application asks to be watched, if any."""
        self.objects: dict[names.ObjectName, ApiObject] = {}
        self.owners: dict[names.ObjectName, str] = {}
        """The service of each object that is not shared."""
        self.position: Position = 0, ""
        self.warnings: dict[str, Position] = {}
        self.errors: dict[str, None] = {}
        self.process_digests: dict[str, bytes] = {}
        """The digest of each service with which another one restarts, once it is known."""
        self.origins: dict[names.ObjectName, str] = {}
        """The key of the description that has first needed each object."""
        self.output_bytes = 0

    def count_output(self, size_bytes: int) -> None:
        """Count the size of a value that goes into an object. Raises OutputLimitError."""
        self.output_bytes += size_bytes
        if self.output_bytes > OUTPUT_BYTES_MAX:
            raise OutputLimitError

    def warn(self, key: str, reason: str) -> None:
        """Record that a key, such as "services.db.init", is not honored as written."""
        self.warnings.setdefault(f"{key}: {reason}" if key else reason, self.position)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key must change, and how. The compilation goes on, to find the others."""
        self.errors[f"{key}: {reason}"] = None

    def add(
        self,
        origin: str,
        name: str,
        message: _Object,
        service: str = "",
        *,
        is_shared: bool = False,
    ) -> _Object:
        """Name, label and add an object, and return it or the one that `origin` added before.

        `origin` is the key that needs the object. It is refused if another key has taken the name.
        The object belongs to `service` unless `is_shared`. It has the labels of that service's
        pods, except where the application's own have the same key.
        """
        key = message.DESCRIPTOR.name, name
        if (other := self.origins.setdefault(key, origin)) != origin:
            reason = f'it and {other} both become the {key[0]} "{name}"; rename one of them'
            self.refuse(origin, reason)
        if isinstance(earlier := self.objects.get(key), type(message)):
            return earlier
        metadata = message.metadata
        metadata.name, metadata.namespace = name, self.facts.namespace
        if service:
            metadata.labels.update(self.layout.labels_of_pods(service))
        metadata.labels.update(self.layout.labels)
        if service and not is_shared:
            self.owners[key] = service
        self.objects[key] = message
        return message


@dataclass(slots=True)
class PodDraft:
    """The pod of one service, while its parts are filled in."""

    compilation: Compilation
    service: ApplicationService
    container: core.Container = field(default_factory=core.Container)
    spec: core.PodSpec = field(default_factory=core.PodSpec)
    """Everything but `container`."""
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)
    variables: Mapping[str, bytes] = field(default_factory=dict)
    secrets: list[core.Secret] = field(default_factory=list)
    """Those that its environment comes from."""
    hooks: list[core.Container] = field(default_factory=list)
    """The name, the command and the own variables of each `preStart` hook."""
    fills: list[VolumeFill] = field(default_factory=list)
    """What the node puts into the container's new volumes."""
    needs_tools: bool = False
    """Whether the container runs busybox from the pod's volume "tools"."""
    is_exclusive: bool = False
    """Whether it has a volume or a port, which an old and a new pod may not be able to share."""
    holds_host_port: bool = False
    """Whether they cannot even if the user wishes, because they would need the same port."""

    @property
    def name(self) -> str:
        """The service's name in the description."""
        return self.service.name

    @property
    def layout(self) -> layouts.ApplicationLayout:
        """The names and conventions of the application."""
        return self.compilation.layout

    @property
    def key(self) -> str:
        """The key of the service, for messages."""
        return f"services.{self.name}"

    @property
    def selector(self) -> dict[str, str]:
        """The labels of the pods that run the service."""
        return self.layout.labels_of_pods(descriptions.pod_of(self.service))

    def warn(self, key: str, reason: str) -> None:
        """Record that a key of this service is not honored as written."""
        self.compilation.warn(f"{self.key}.{key}", reason)

    def refuse(self, key: str, reason: str) -> None:
        """Record that a key of this service must change, and how."""
        self.compilation.refuse(f"{self.key}.{key}", reason)


def selecting(labels: Mapping[str, str]) -> LabelSelector:
    """Return the selector of the pods that have these labels."""
    return LabelSelector(matchLabels=labels)
