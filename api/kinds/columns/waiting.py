"""Tells the printer columns whether an object waits for its dependencies.

`api.objects.dependencies` has the rules, and the format of the annotation.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

STATUS = "holdfast.dev/dependency-status"
GATE = "holdfast.dev/dependencies"
POD_STATUS = "WaitingForDependencies"


def is_gated(pod: Any) -> bool:
    """Return whether a pod is held back for dependencies."""
    gates = pod.spec.schedulingGates
    return bool(gates) and any(gate.name == GATE for gate in gates)


def is_reported(workload: Any) -> bool:
    """Return whether the dependency controller has reported that the workload waits."""
    return '"pending":' in workload.metadata.annotations.get(STATUS, "")
