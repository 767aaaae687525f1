"""Small released names that the product no longer uses.

Like `holdfast._compat.removed`, this module is reached only through `renamed.toml`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Protocol

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.rpc.v1.gateways_pb2 import RoutingItem
from holdfast.control.cel.types import CelType
from holdfast.control.features.gateway.health.entrances import _CERTIFICATE_HINT, EMPTY_SECRET_HINT
from holdfast.node.stats.full_volumes import _events_of

ORDERS = ("cpu", "memory")
SECRET_HINTS = (_CERTIFICATE_HINT, EMPTY_SECRET_HINT)


class ExtensionValue(Protocol):
    """A value of a type that Kubernetes adds to CEL, such as an IP address or a quantity."""

    cel_type: CelType


def select_frontend(table: Mapping[str, RoutingItem], port: int) -> RoutingItem | None:
    """Return the frontend that listens on a node port."""
    frontends = (item for item in table.values() if item.HasField("frontend"))
    return next((item for item in frontends if item.frontend.port == port), None)


def check_pod(pod: core.Pod, directory: Path) -> Iterator[str]:
    """Yield a message for each full volume that a container of the pod may write to."""
    return (event.message for event in _events_of(pod, directory))
