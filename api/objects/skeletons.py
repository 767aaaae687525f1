"""The smallest useful objects as JSON, for `create`, `expose` and the dashboard's form.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

Tree = dict[str, Any]


def deployment(
    name: str, images: Iterable[str], replicas: int, port: int | None, command: list[str]
) -> Tree:
    """Return a Deployment with one container per image and the label app=NAME."""
    labels = {"app": name}
    containers = [container(container_name(image), image, port, command) for image in images]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "labels": labels},
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": {"metadata": {"labels": labels}, "spec": {"containers": containers}},
        },
    }


def container(name: str, image: str, port: int | None, command: list[str]) -> Tree:
    """Return a container. An empty `command` keeps the image's entrypoint."""
    tree: Tree = {"name": name, "image": image}
    if port:
        tree["ports"] = [{"containerPort": port}]
    if command:
        tree["command"] = command
    return tree


def service(name: str, selector: dict[str, str], ports: list[Tree], type_: str) -> Tree:
    """Return a Service."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": selector, "ports": ports, "type": type_},
    }


def container_name(image: str) -> str:
    """Return the image's last path element without tag and digest, as kubectl does."""
    return image.rpartition("/")[2].partition("@")[0].partition(":")[0].replace("_", "-")
