"""Fails a release whose published ports do not open, as a host port fails the pod that has it.

A port may still belong to a pod that the release replaces, so it gets a moment after the pods are
ready. A machine that is down is no fault of the release, and no rollback would bring it back.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Container
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import machine_ports
from holdfast.api.objects.machine_ports import PortReason
from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationRelease
    from holdfast.control.controllers.reconcile import ClusterView

OPEN_WITHIN_S = 5.0
REPORTED_WITHIN_S = 2.0
"""How long a machine may take to say that one of its programs has a new port."""


class ClosedPort(NamedTuple):
    """A port that a release needs, and that someone else has or may have."""

    service: str
    cause: str
    is_final: bool


def find(
    view: ClusterView,
    release: ApplicationRelease,
    started: Container[str],
    since: float,
    now: float,
) -> ClosedPort | None:
    """Examine the ports that a release has written, and those of the `started` services.

    Its watch has begun at the time `since`.
    """
    status, namespace = release.status, release.metadata.namespace
    items = (item for step in status.steps for item in step.objects if item.kind == "Service")
    services = {names.label_value(each.name): each.name for each in status.spec.services}
    unproven = None
    for item in items:
        entry = view.get("services", namespace, item.name)
        state = machine_ports.state_of(entry.message) if entry else None
        if entry is None or state is None:
            continue
        service = services.get(entry.labels.get(names.SERVICE_LABEL, ""), item.name)
        is_written = item.verb != "unchanged"
        if state.reason == PortReason.UNAVAILABLE and (is_written or service in started):
            return ClosedPort(service, state.message, now >= since + OPEN_WITHIN_S)
        if is_written and now < since + REPORTED_WITHIN_S:
            unproven = ClosedPort(service, "", is_final=False)
    return unproven
