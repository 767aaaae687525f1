"""Pods with probes, and the events of finished probes."""

from __future__ import annotations

from holdfast.node.machine import events
from tests.node.machine.driver import pod


def probe_finished(kind, ok, message="refused"):
    """Return the event that a probe of "main" has finished. `ok` is None for an unknown result."""
    return events.ProbeFinished("main", "main-0", kind, ok, message)


def with_probes(**probes):
    """Return a pod with the given probes. Each keyword maps a probe's name to its fields."""
    test_pod = pod()
    for name, fields in probes.items():
        probe = getattr(test_pod.spec.containers[0], name)
        probe.handler.tcpSocket.port.intVal = 80
        for field, value in fields.items():
            setattr(probe, field, value)
    return test_pod
