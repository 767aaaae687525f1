"""Translate between the fields of a run state and the annotations in which 0.5.0 stores them.

Nothing is migrated, so these annotations may be in any store, backup or release record. They are
also written for as long as a program of 0.5.0 may have to read them. Only `run_states` calls this
module, and it validates the fields.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Mapping

StateFields = dict[str, object]
"""The JSON form of a state, without the fields that have their default."""

_STOPPED = "holdfast.dev/stopped"
_NEVER_STARTED = "holdfast.dev/never-started"
_KEEP_PODS = "holdfast.dev/keep-pods"
_COMPLETED = "holdfast.dev/completed"
_FAILED = "holdfast.dev/failed"
_STOP = "holdfast.dev/stop"
_FILES_FROM = "holdfast.dev/files-from"
_CHANGED_CONTAINERS = "holdfast.dev/changed-containers"
WORKLOAD_KEYS = (_STOPPED, _NEVER_STARTED, _KEEP_PODS, _COMPLETED, _FAILED)
POD_KEYS = (_STOP, _COMPLETED, _FILES_FROM, _CHANGED_CONTAINERS)


def workload_fields(annotations: Mapping[str, str]) -> StateFields:
    """Return the fields that a workload's old annotations set."""
    fields: StateFields = {}
    if (count := annotations.get(_STOPPED)) and re.fullmatch("[0-9]{1,9}", count):
        demand = "Created" if _NEVER_STARTED in annotations else "Stopped"
        fields |= {"demand": demand, "replicas": int(count)}
    if annotations.get(_KEEP_PODS) == "true":
        fields["pods"] = "Kept"
    if (failure := annotations.get(_FAILED)) is not None:
        fields["ending"] = "Over"
        with contextlib.suppress(ValueError, RecursionError):
            fields |= {"ending": "Failed", "failure": json.loads(failure)}
    elif _COMPLETED in annotations:
        fields["ending"] = "Completed"
    return fields


def workload_annotations(fields: StateFields) -> dict[str, str | None]:
    """Return a workload's old annotations, with None for those that it must not have."""
    failure = json.dumps(fields["failure"]) if "failure" in fields else "over"
    return {
        _STOPPED: str(fields.get("replicas", 0)) if "demand" in fields else None,
        _NEVER_STARTED: "true" if fields.get("demand") == "Created" else None,
        _KEEP_PODS: "true" if "pods" in fields else None,
        _COMPLETED: "true" if fields.get("ending") == "Completed" else None,
        _FAILED: failure if fields.get("ending") in ("Failed", "Over") else None,
    }


def pod_fields(annotations: Mapping[str, str]) -> StateFields:
    """Return the fields that a pod's old annotations set."""
    fields: StateFields = {}
    if annotations.get(_STOP) == "true":
        fields["run"] = "Halted"
    elif _COMPLETED in annotations:
        fields["run"] = "Ended"
    if uid := annotations.get(_FILES_FROM):
        fields |= {"files_from": uid, "changed": annotations.get(_CHANGED_CONTAINERS, "")}
    return fields


def pod_annotations(fields: StateFields) -> dict[str, str | None]:
    """Return a pod's old annotations, with None for those that it must not have."""
    return {
        _STOP: "true" if fields.get("run") == "Halted" else None,
        _COMPLETED: "true" if "run" in fields else None,
        _FILES_FROM: str(fields.get("files_from", "")) or None,
        _CHANGED_CONTAINERS: str(fields.get("changed", "")) or None,
    }
