"""A Service for the tests of EndpointSlices, and the state of its endpoints."""

from __future__ import annotations

from typing import Any

from tests.support.world import World

RESOURCE = "endpointslices.discovery.k8s.io"


def service(name: str = "web", **spec: Any) -> dict[str, Any]:
    ports = [{"port": 80, "targetPort": 8080}]
    return {
        "metadata": {"name": name, "namespace": "default", "labels": {"team": "a"}},
        "spec": {"selector": {"app": "web"}, "ports": ports, **spec},
    }


def state(world: World) -> dict[str, tuple[bool, bool, bool]]:
    """Return (ready, serving, terminating) by pod name."""
    return {
        e.targetRef.name: (e.conditions.ready, e.conditions.serving, e.conditions.terminating)
        for slice_ in world.all(RESOURCE)
        for e in slice_.endpoints
    }
