"""The part of a workload's `describe` output that lists the configuration of its revision.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.describe.layout import Fields
from holdfast.api.objects import configuration, reloader


def configuration_fields(workload: Any) -> Fields:
    """Return the field "Configuration", or nothing for any object that has not opted in."""
    if workload.DESCRIPTOR.name not in ("Deployment", "StatefulSet", "DaemonSet"):
        return []
    record = configuration.record_of(workload)
    lines = [_describe_binding(binding) for binding in record.bindings]
    if record.changed:
        lines.append(f"last rolled out because {record.cause}")
    if record.error:
        lines.append(record.error)
    is_explicit = configuration.ROLL_ON_CHANGE in workload.metadata.annotations
    if not is_explicit and reloader.is_annotated(workload) and reloader.has_patched(workload):
        lines.append("left to Reloader, which has patched the pod template")
    return [("Configuration", lines)] if lines else []


def _describe_binding(binding: configuration.SourceBinding) -> str:
    source = configuration.label(binding.resource, binding.source)
    if binding.used == binding.source:
        state = "read directly until the next rollout" if binding.seen else "does not exist"
        return f"{source} ({state})"
    state = "" if binding.used == binding.seen else ", rolled back to an earlier version"
    return f"{source} (copy {binding.used}{state})"
