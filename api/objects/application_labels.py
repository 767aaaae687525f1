"""The labels by which an object belongs to a site or a Compose project.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from holdfast.api.objects.labels import COMPOSE_PROJECT

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod

SITE_LABEL = "app"
SERVICE_LABEL = "compose.holdfast.dev/service"
VARIABLES_SUFFIX = "-env"
STORED_SUFFIX = f".project{VARIABLES_SUFFIX}"
MANAGED_BY, SITE_MANAGER = "app.kubernetes.io/managed-by", "holdfast-deploy"
PROCESS_ANNOTATION = "compose.holdfast.dev/process"
"""On a pod template of a site, the name of its process type, such as "web"."""
ONE_OFF_ANNOTATION = "compose.holdfast.dev/one-off"
"""On the pod of a command that a user runs beside a service."""
WEB_PROCESS = "web"
"""The process type of the service that has a site's name."""
PROJECT_GRACE_S, SITE_GRACE_S = 10, 30
"""How long a service may take to stop, unless its description says otherwise."""
DIGEST_ANNOTATION = "compose.holdfast.dev/digest"
"""On a Job, the digest of its spec. On a pod template, that of the services it restarts with."""
SITES, PROJECTS = "sites", "projects"
"""What stands for the resource of an application, which is not an object."""


def application_in(labels: Mapping[str, str]) -> tuple[str, str] | None:
    """Return `SITES` or `PROJECTS` and the name of the application that labels name, or None."""
    if project := labels.get(COMPOSE_PROJECT):
        return PROJECTS, project
    if labels.get(MANAGED_BY) == SITE_MANAGER and (site := labels.get(SITE_LABEL)):
        return SITES, site
    return None


def holds_variables(secret: str, labels: Mapping[str, str]) -> bool:
    """Return whether the Secret of this name has the variables of an application or a service."""
    is_shared = COMPOSE_PROJECT in labels and SERVICE_LABEL not in labels
    suffix = STORED_SUFFIX if is_shared else VARIABLES_SUFFIX
    return application_in(labels) is not None and secret.endswith(suffix)


def is_application_pod(labels: Mapping[str, str], annotations: Mapping[str, str]) -> bool:
    """Return whether a pod belongs to a site or a project. A site's pods lack `MANAGED_BY`."""
    return COMPOSE_PROJECT in labels or PROCESS_ANNOTATION in annotations


def is_one_off(pod: Pod) -> bool:
    """Return whether a pod runs a user's command beside a service of an application."""
    return ONE_OFF_ANNOTATION in pod.metadata.annotations


def is_deployed(pod: Pod) -> bool:
    """Return whether Holdfast has made a pod from the description of an application."""
    return is_application_pod(pod.metadata.labels, pod.metadata.annotations) or is_one_off(pod)
