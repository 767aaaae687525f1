"""The names and labels of a project's objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re

from holdfast.api.names import STORED_IMAGES
from holdfast.api.objects import application_labels
from holdfast.api.objects.labels import COMPOSE_PROJECT

PROJECT_LABEL = COMPOSE_PROJECT
SERVICE_LABEL = application_labels.SERVICE_LABEL
NETWORK_LABEL_PREFIX = "network.compose.holdfast.dev/"
ALIAS_LABEL_PREFIX = "alias.compose.holdfast.dev/"
DIGEST_ANNOTATION = "compose.holdfast.dev/digest"
"""On a Job, the digest of its spec. On a pod template, that of the services it restarts with."""
PORTS_ANNOTATION = "compose.holdfast.dev/ports"
"""On a Deployment, the TCP ports of `expose` and `ports`, for `holdfast expose`."""
BUILT_AS_ANNOTATION = "compose.holdfast.dev/built-as"
"""On a workload, SERVICE=IMAGE for each built image and the name that it stands for."""
RELEASE_COMMAND_ANNOTATION = "compose.holdfast.dev/release-command"
"""On a workload, the command that runs in its image before each release."""
PROCESS_ANNOTATION = application_labels.PROCESS_ANNOTATION
PROCFILE_ANNOTATION = "compose.holdfast.dev/procfile"
"""On the web Deployment of a site, the command of each process type in its Procfile, as JSON."""
BACKUP_ANNOTATION = "compose.holdfast.dev/backup"
"""On the web Deployment of a site: its namespace is backed up before each release command."""
SITE_LABEL = application_labels.SITE_LABEL
MANAGED_BY, SITE_MANAGER = application_labels.MANAGED_BY, application_labels.SITE_MANAGER
HTTP_PORT_NAME = "http"
PUSHED_IMAGE_PREFIX = f"{STORED_IMAGES}compose/"
BUILT_IMAGE_PREFIX = "localhost/compose/"
NAME_MAX = 52
"""The longest object name, which leaves room for the suffixes of pods and ReplicaSets."""


def digest(text: str) -> str:
    """Return ten hexadecimal digits that identify a text."""
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def object_name(*parts: str) -> str:
    """Return the DNS label that is closest to the parts joined by hyphens."""
    text = "-".join(parts)
    name = re.sub(r"[^a-z0-9-]", "-", text.lower()).strip("-")
    name = name if name[:1].isalpha() else f"x{name}"
    return name if len(name) <= NAME_MAX else f"{name[: NAME_MAX - 11]}-{digest(text)}"


def label_value(name: str) -> str:
    """Return a Compose name unchanged if it is a valid label value, and else a unique substitute.

    The digest keeps `down` of the project "app_" from deleting the objects of "app".
    """
    is_valid = re.fullmatch(r"[A-Za-z0-9]([\w.-]{0,61}[A-Za-z0-9])?", name, re.ASCII)
    return name if is_valid else f"{object_name(name)}-{digest(name)}"


def project_selector(project: str) -> str:
    """Return the label selector of a project's objects and pods."""
    return f"{PROJECT_LABEL}={label_value(project)}"


def site_labels(site: str) -> dict[str, str]:
    """Return the labels of all objects of a site."""
    return {SITE_LABEL: site, MANAGED_BY: SITE_MANAGER}


def site_selector(site: str) -> str:
    """Return the label selector of a site's objects."""
    return ",".join(map("=".join, site_labels(site).items()))


def release_label(project: str) -> str:
    """Return what names a project in its releases. Unlike a site's name, it has a dot."""
    is_plain = object_name(project) == project
    return f"compose.{project if is_plain else object_name(project, digest(project))}"


def variables_secret(workload: str) -> str:
    """Return the name of the Secret with the variables of a service or a site."""
    return f"{workload}{application_labels.VARIABLES_SUFFIX}"


def redirects_ingress(ingress: str) -> str:
    """Return the name of the Ingress that redirects further hosts to another Ingress's."""
    return f"{ingress}-redirects"
