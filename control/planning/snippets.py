"""Renders a scheduling fix as text that the user can paste: commands, or lines for a manifest.

A fix is a list of steps that make an unschedulable pod fit, as verified by the `trials` module. The
patch or manifest lines are the difference between the pod's spec before and after those steps, so
they contain nothing but the verified change.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import shlex
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api import codec, kinds, patches
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.messages import copy_of
from holdfast.api.objects import owners
from holdfast.control.planning.workloads import JOBS

if TYPE_CHECKING:
    from holdfast.api.kinds import Kind
    from holdfast.control.controllers.reconcile import ClusterView
    from holdfast.control.planning.steps import FixStep

UNPATCHABLE = (JOBS, "cronjobs.batch", "pods")
"""The resources whose pod spec cannot be patched, or where a patch misses the existing pods."""


class TopOwner(NamedTuple):
    """The top-level object, written by a user, from which a pod originates."""

    kind: Kind
    name: str


def top_owner(view: ClusterView, pod: core.Pod) -> TopOwner:
    """Return the last object in the pod's chain of controlling owners, or the pod itself."""
    owner_kind, meta = kinds.by_resource("pods"), pod.metadata
    while (owner := owners.controller_of(meta)) is not None:
        owner_type = (owner.apiVersion, owner.kind)
        kind = next((k for k in kinds.all_kinds() if (k.api_version, k.kind) == owner_type), None)
        entry = view.get(kind.resource, meta.namespace, owner.name) if kind is not None else None
        if kind is None or entry is None or entry.message.metadata.uid != owner.uid:
            break
        owner_kind, meta = kind, entry.message.metadata
    return TopOwner(owner_kind, meta.name)


def render_lines(pod: core.Pod, owner: TopOwner, steps: tuple[FixStep, ...]) -> list[str]:
    """Return the commands that apply the steps, or manifest lines if the owner is unpatchable."""
    lines = [step.command for step in steps if step.command]
    spec = copy_of(pod.spec)
    for step in steps:
        step.change_pod(spec)
    before, after = codec.to_json(pod.spec), codec.to_json(spec)
    patch = patches.three_way(before, after, before, core.PodSpec)
    if not patch:
        return lines
    if owner.kind.resource in UNPATCHABLE:
        manifest_fields = _strip_directives(patch, keep_nulls=False)
        if manifest_fields:
            lines += codec.dump_yaml({"spec": manifest_fields}).splitlines()
        return lines
    full_patch = {"spec": {"template": {"spec": _strip_directives(patch, keep_nulls=True)}}}
    text = json.dumps(full_patch, separators=(",", ":"))
    target = f"{owner.kind.singular}/{owner.name} -n {pod.metadata.namespace}"
    return [*lines, f"holdfast patch {target} -p {shlex.quote(text)}"]


def _strip_directives(tree: Any, *, keep_nulls: bool) -> Any:
    """Return a patch without its "$" directives, and with "name" as the first key of each map.

    `keep_nulls` says whether to keep the nulls that delete fields.
    """
    if isinstance(tree, list):
        return [_strip_directives(element, keep_nulls=keep_nulls) for element in tree]
    if not isinstance(tree, dict):
        return tree
    cleaned = {
        key: _strip_directives(value, keep_nulls=keep_nulls)
        for key, value in sorted(tree.items(), key=lambda item: item[0] != "name")
        if not key.startswith("$") and (keep_nulls or value is not None)
    }
    return {key: value for key, value in cleaned.items() if value != {}}
