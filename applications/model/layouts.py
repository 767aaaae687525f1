"""What `spec.layout` stands for: all that sets a site apart from a project, as data.

`of` expands that one stored field whenever a spec is read, so nothing more is stored. The code that
compiles, plans and operates reads the field that concerns it, and never asks which layout it has.
Stored objects have these names and labels, and most other fields decide pod templates.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects.application_labels import PROJECTS, SITES, STORED_SUFFIX
from holdfast.api.values.names import STORED_IMAGES
from holdfast.applications.model import names
from holdfast.system.structures.sized_caches import sized_cache

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec

PROJECT, SITE = "Project", "Site"
"""The values of `spec.layout`."""
_CACHED_MAX = 1024


class ApplicationLayout(NamedTuple):
    """The names and conventions of one application. The defaults are those of a project."""

    kind: str
    """The value of `spec.layout`."""
    name: str
    owner: tuple[str, str]
    """What `application_in` says about `labels`."""
    labels: Mapping[str, str]
    """The labels of all its objects."""
    pod_labels: Mapping[str, str]
    """The labels of all its pods, which may have none in common."""
    copy_labels: Mapping[str, str]
    """The labels by which `names.egress_policy` selects the pods of a copy."""
    stored_secret: str
    """The name of the Secret with its stored variables. No service's Secret has a dot."""
    service_label: str = names.SERVICE_LABEL
    """The label that tells the pods of its services apart."""
    object_name: Callable[[str], str] = names.object_name
    """Returns the name of a service's container, and of its workload unless it is a guest."""
    repository: str = ""
    """The repository of all its builds, or "" if each service has its own."""
    web_service: str = ""
    """The service that it must have, and that `forceReplicas` and `keptSettings` concern."""
    code: str = ""
    """What names the code that all services run, or "" if their builds and images show that."""
    variables_holder: str = ""
    """The service whose variables all have, in a Secret that a user may have made, or ""."""
    volume_owner: str = ""
    """The service whose volume all pods share at each VOLUME of their image, or ""."""
    stated_fields: tuple[str, ...] = ()
    """The only fields of its objects that its author can describe, if there is such a limit."""
    has_processes: bool = False
    """Whether its services are process types, whose commands are lines of a Procfile."""
    has_docker_health: bool = True
    """Whether the health checks of images and `healthSettings` count, as in Docker."""
    keeps_files: bool = True
    """Whether a container keeps its files when it is stopped or restarted, as in Docker."""
    keeps_scale: bool = False
    """Whether a scale, even to 0, stays until a deploy describes another number."""
    keeps_port: bool = False
    """Whether the port that is being served stays until a description names another."""
    keeps_node: bool = False
    """Whether the only pod of a service with hosts prefers the node of its predecessor."""
    absorbs_hosts: bool = False
    """Whether `app host` changes the description, from which the next one is made."""
    uses_default_class: bool = False
    """Whether its Ingresses get the cluster's default class, instead of the built-in one."""
    has_file: bool = True
    """Whether advice names the keys of a Compose file, instead of flags. It decides no object."""

    @property
    def title(self) -> str:
        """Its kind and name, such as "site web"."""
        return f"{self.kind.lower()} {self.name}"

    @property
    def pod_selector(self) -> str:
        """A label selector that matches at least its pods."""
        return ",".join(map("=".join, self.pod_labels.items())) or self.service_label

    def holder_of(self, service: str) -> str:
        """Return the service whose variables a service has."""
        return self.variables_holder or service

    def variables_secret(self, service: str) -> str:
        """Return the name of the Secret with a service's variables."""
        return names.variables_secret(self.object_name(self.holder_of(service)))

    def labels_of_pods(self, service: str) -> dict[str, str]:
        """Return the labels that select the pods of a service that is no guest."""
        return {**self.pod_labels, self.service_label: names.label_value(service)}


def of(spec: ApplicationSpec) -> ApplicationLayout:
    """Return the layout of a spec."""
    return site(spec.name) if spec.layout == SITE else project(spec.name)


def of_owner(owner: tuple[str, str]) -> ApplicationLayout:
    """Return the layout of the application that `application_in` has found in some labels."""
    return site(owner[1]) if owner[0] == SITES else project(owner[1])


@sized_cache(_CACHED_MAX)
def project(name: str) -> ApplicationLayout:
    """Return the layout of a Compose project."""
    label = names.label_value(name)
    labels = {names.PROJECT_LABEL: label}
    secret = names.distinct_name(name) + STORED_SUFFIX
    return ApplicationLayout(PROJECT, name, (PROJECTS, label), labels, labels, labels, secret)


@sized_cache(_CACHED_MAX)
def site(name: str) -> ApplicationLayout:
    """Return the layout of what `deploy` makes of an image or a folder."""
    return ApplicationLayout(
        SITE,
        name,
        (SITES, name),
        labels={names.SITE_LABEL: name, names.MANAGED_BY: names.SITE_MANAGER},
        pod_labels={},
        copy_labels={"holdfast.dev/site-copy": names.label_value(name)},
        stored_secret=names.variables_secret(f"{name}.site"),
        service_label=names.SITE_LABEL,
        object_name=str,
        repository=STORED_IMAGES + name,
        web_service=name,
        code=name,
        variables_holder=name,
        volume_owner=name,
        stated_fields=("args",),
        has_processes=True,
        has_docker_health=False,
        keeps_files=False,
        keeps_scale=True,
        keeps_port=True,
        keeps_node=True,
        absorbs_hosts=True,
        uses_default_class=True,
        has_file=False,
    )
