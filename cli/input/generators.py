"""Generate objects as JSON from flags, for `create KIND`, `run` and `expose`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import base64
import re
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING

import click

from holdfast.api.objects.skeletons import Tree, container, container_name

if TYPE_CHECKING:
    from holdfast.api.selectors import LabelSelector

DOCKER_KEY = ".dockerconfigjson"
"""The data key of an image pull Secret."""


def namespace(name: str) -> Tree:
    """Return a Namespace."""
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


def service_account(name: str) -> Tree:
    """Return a ServiceAccount."""
    return {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": name}}


def config_map(name: str, data: dict[str, bytes]) -> Tree:
    """Return a ConfigMap. Values that are not UTF-8 go into binaryData."""
    tree: Tree = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
    for key, value in data.items():
        try:
            tree.setdefault("data", {})[key] = value.decode()
        except UnicodeDecodeError:
            tree.setdefault("binaryData", {})[key] = base64.b64encode(value).decode()
    return {key: value for key, value in tree.items() if value}


def secret(name: str, data: dict[str, bytes], type_: str = "Opaque") -> Tree:
    """Return a Secret."""
    encoded = {key: base64.b64encode(value).decode() for key, value in data.items()}
    metadata = {"name": name}
    tree: Tree = {"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": type_}
    return {**tree, "data": encoded} if encoded else tree


def docker_config(server: str, user: str, password: str, email: str = "") -> dict[str, bytes]:
    """Return the data of an image pull Secret, in the format that `docker login` writes."""
    import json

    auth = base64.b64encode(f"{user}:{password}".encode()).decode()
    entry = {"username": user, "password": password, "email": email, "auth": auth}
    tree = {"auths": {server: {key: value for key, value in entry.items() if value}}}
    return {DOCKER_KEY: json.dumps(tree).encode()}


def job(name: str, image: str, command: list[str]) -> Tree:
    """Return a Job that runs one pod."""
    spec = {"containers": [container(name, image, None, command)], "restartPolicy": "Never"}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": name},
        "spec": {"template": {"spec": spec}},
    }


def cron_job(name: str, schedule: str, image: str, command: list[str]) -> Tree:
    """Return a CronJob whose Jobs run one pod."""
    template = {"spec": job(name, image, command)["spec"]}
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": {"name": name},
        "spec": {"schedule": schedule, "jobTemplate": template},
    }


def pod_disruption_budget(name: str, selector: LabelSelector, bounds: Mapping[str, str]) -> Tree:
    """Return a PodDisruptionBudget.

    `bounds` maps "minAvailable" or "maxUnavailable" to a value such as "2" or "50%".
    """
    expressions = [
        {"key": term.key, "operator": str(term.operator), "values": sorted(term.values)}
        for term in selector.requirements
    ]
    parsed_bounds = {key: int(text) if text.isdecimal() else text for key, text in bounds.items()}
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": {"name": name},
        "spec": {"selector": {"matchExpressions": expressions}, **parsed_bounds},
    }


def quota(name: str, hard: Mapping[str, str], scopes: list[str]) -> Tree:
    """Return a ResourceQuota. `hard` maps resource names to quantities."""
    spec = {"hard": dict(hard), "scopes": scopes}
    return {
        "apiVersion": "v1",
        "kind": "ResourceQuota",
        "metadata": {"name": name},
        "spec": {key: value for key, value in spec.items() if value},
    }


def pod(name: str, image: str, labels: dict[str, str], restart: str) -> Tree:
    """Return a Pod with one container of the same name."""
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": labels or {"run": name}},
        "spec": {"containers": [{"name": name, "image": image}], "restartPolicy": restart},
    }


def service_port(text: str) -> Tree:
    """Parse a --tcp value such as "80" or "80:8080" into a Service port.

    Raises click.UsageError.
    """
    port, _, target_port = text.partition(":")
    if not port.isdecimal() or (target_port and not target_port.replace("-", "").isalnum()):
        raise click.UsageError(f'--tcp: "{text}" is not PORT or PORT:TARGETPORT')
    target: int | str = int(target_port) if target_port.isdecimal() else target_port or int(port)
    return {"name": text.replace(":", "-"), "port": int(port), "targetPort": target}


def split_pairs(words: Iterable[str]) -> tuple[tuple[str, ...], list[str]]:
    """Split arguments into those that name objects and those of the form KEY=VALUE or KEY-."""
    names: list[str] = []
    rest: list[str] = []
    for word in words:
        (rest if "=" in word or word.endswith("-") else names).append(word)
    return tuple(names), rest


def parse_pairs(words: Iterable[str], flag: str) -> dict[str, str]:
    """Parse KEY=VALUE arguments into a dict. Raises click.UsageError naming `flag`."""
    parsed = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not key or not equals:
            raise click.UsageError(f'{flag}: "{word}" is not KEY=VALUE')
        parsed[key] = value
    return parsed


def pod_name_for(image: str, suffix: str) -> str:
    """Return a pod name derived from an image, such as "busybox-x7f2k"."""
    name = re.sub(r"[^a-z0-9]+", "-", container_name(image).lower()).strip("-")
    return f"{name[:50]}-{suffix}"
