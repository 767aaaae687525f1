"""The names and labels of an application's objects.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import hashlib
import re

from holdfast.api.objects import application_labels
from holdfast.api.objects.labels import COMPOSE_PROJECT
from holdfast.api.values.names import STORED_IMAGES

PROJECT_LABEL = COMPOSE_PROJECT
SERVICE_LABEL = application_labels.SERVICE_LABEL
NETWORK_LABEL_PREFIX = "network.compose.holdfast.dev/"
ALIAS_LABEL_PREFIX = "alias.compose.holdfast.dev/"
DIGEST_ANNOTATION = application_labels.DIGEST_ANNOTATION
PORTS_ANNOTATION = "compose.holdfast.dev/ports"
"""On a Deployment, the TCP ports of `expose` and `ports`, for `holdfast expose`."""
ONE_OFF_ANNOTATION = application_labels.ONE_OFF_ANNOTATION
"""On a pod of `run`, the name that the user has given to its container, or ""."""
ASSETS_ANNOTATION = "compose.holdfast.dev/assets"
"""On the Job that updates assets, it names their volume."""
RELEASE_COMMAND_ANNOTATION = "compose.holdfast.dev/release-command"
"""On a workload that `compose convert` prints, the release command that nothing will run."""
PROCESS_ANNOTATION = application_labels.PROCESS_ANNOTATION
SITE_LABEL = application_labels.SITE_LABEL
MANAGED_BY, SITE_MANAGER = application_labels.MANAGED_BY, application_labels.SITE_MANAGER
GUEST_LABEL_PREFIX = "guest.compose.holdfast.dev/"
"""A pod's label for the container of each guest, whose value is the guest's label value."""
REPLICATED_ANNOTATION = "holdfast.dev/replicated"
"""On an Application, "true" after `app replicate`. Its new volumes are then replicated."""
COPIED_FROM = "holdfast.dev/copied-from"
"""On the workloads and claims of a copy: the namespace of the original."""
IMAGE_DIGEST_ANNOTATION = "compose.holdfast.dev/image-digest"
"""On a pod template, the digests of those of its images whose names cannot include one."""
HTTP_PORT_NAME = "http"
PUSHED_IMAGE_PREFIX = f"{STORED_IMAGES}compose/"
BUILT_IMAGE_PREFIX = "localhost/compose/"
NAME_MAX = 52
"""The longest object name, which leaves room for the suffixes of pods and ReplicaSets."""
TOOLS_IMAGE = "localhost/holdfast-demo:1"
"""The built-in image with a static busybox, which every node has."""
API_VERSIONS = {
    "NetworkPolicy": "networking.k8s.io/v1",
    "PersistentVolumeClaim": "v1",
    "Secret": "v1",
    "ConfigMap": "v1",
    "Service": "v1",
    "Job": "batch/v1",
    "Deployment": "apps/v1",
    "CronJob": "batch/v1",
    "Ingress": "networking.k8s.io/v1",
}
"""The kinds of an application's objects, in the order in which they are written."""
RESOURCES = {
    "NetworkPolicy": "networkpolicies.networking.k8s.io",
    "PersistentVolumeClaim": "persistentvolumeclaims",
    "Secret": "secrets",
    "ConfigMap": "configmaps",
    "Service": "services",
    "Job": "jobs.batch",
    "Deployment": "deployments.apps",
    "CronJob": "cronjobs.batch",
    "Ingress": "ingresses.networking.k8s.io",
}
"""The resource of each of those kinds."""
CLAIM = "PersistentVolumeClaim"
WORKLOADS = ("Job", "Deployment", "CronJob")

ObjectName = tuple[str, str]
"""The kind and the name of an object in the application's namespace."""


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


def one_off_label(label: str) -> str:
    """Return the service label of the one-off pods of the service that has this label."""
    return label_value(f"{label}-run")


def one_off_policy(service: str) -> str:
    """Return the name of the NetworkPolicy that isolates the one-off pods of a service."""
    return object_name(service, "one-off")


def distinct_name(name: str) -> str:
    """Return a name unchanged if it is its own `object_name`, and else one with its digest."""
    return name if object_name(name) == name else object_name(name, digest(name))


def release_label(project: str) -> str:
    """Return what names a project in its releases. Unlike a site's name, it has a dot."""
    return f"compose.{distinct_name(project)}"


def variables_secret(workload: str) -> str:
    """Return the name of the Secret with the variables of a service."""
    return f"{workload}{application_labels.VARIABLES_SUFFIX}"


def redirects_ingress(ingress: str) -> str:
    """Return the name of the Ingress that redirects further hosts to another Ingress's."""
    return f"{ingress}-redirects"


def anonymous_volume(project: str, service: str, path: str) -> str:
    """Return the name of the volume that a service of a project has for itself at a path."""
    return object_name(project, service, digest(path))


def folder_volume(project: str, folder: str, *, is_seeded: bool) -> str:
    """Return the name of a folder's volume. Only one without a seed has the files at its top."""
    return object_name(project, "folder" if is_seeded else "bind", folder)


def host_volume(path: str) -> str:
    """Return the name of the volume that is a path of the node."""
    return object_name("node", path.strip("/"), digest(path))


def shared_volume(owner: str, path: str) -> str:
    """Return the name of the volume that all pods have at a path. Similar paths get a digest."""
    parts = path.strip("/").split("/")
    is_plain = all(re.fullmatch("[a-z0-9]+", part) for part in parts)
    return object_name(owner, *parts, *(() if is_plain else (digest(path),)))


def words_secret(workload: str) -> str:
    """Return the name of the Secret with the secret words of a service's commands."""
    return f"{workload}-words"


def file_key(path: str) -> str:
    """Return a Secret's key for a path, which is the path itself if that is valid."""
    key = re.sub(r"[^\w.-]|^\.(?=\.|$)", "_", path, flags=re.ASCII)[-200:]
    return key if key == path else f"{digest(path)}-{key}"


def egress_policy(application: str) -> str:
    """Return the name of the NetworkPolicy that keeps a copy from outside services.

    It lacks the application's labels, so that it stays for as long as the original's credentials
    do: no release prunes it, and only a removal with the data deletes it.
    """
    return object_name("holdfast-copy", application)
