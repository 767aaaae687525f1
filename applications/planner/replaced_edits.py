"""End the edits of the variables and hosts that a request sets or removes.

A merge keeps an edit unless the description of that field changes, which would let an earlier
`kubectl edit` or `set env` hide the effect of `app set`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Collection, Container, Mapping, Sequence
from typing import TYPE_CHECKING

from holdfast.applications.model import edited_hosts, objects

if TYPE_CHECKING:
    from holdfast.applications.model.merge import Tree
    from holdfast.applications.model.names import ObjectName
    from holdfast.applications.model.records import RecordedObject
    from holdfast.applications.planner.policies import ReleasePolicy


def without(tree: Tree, key: ObjectName, described: RecordedObject, policy: ReleasePolicy) -> Tree:
    """Return a merged object without the edits that the policy replaces."""
    if key[0] == "Ingress" and policy.removed_hosts:
        return edited_hosts.without(
            tree, policy.removed_hosts - {*objects.hosts_of(described.tree)}
        )
    if key in policy.replaced_keys:
        return _with_described_data(tree, described.tree, policy.replaced_keys[key])
    if key[0] in ("Deployment", "CronJob"):
        replaced = policy.of(described.service).replaced_variables
        return _without_added_variables(tree, described.tree, replaced)
    return tree


def inline_variables(workload: Tree, container: str) -> set[str]:
    """Return the variables that a container sets itself, and not through a whole Secret."""
    found = (each for each in objects.containers_of(workload) if each["name"] == container)
    return {entry["name"] for each in found for entry in each.get("env", ())}


def _with_described_data(secret: Tree, described: Tree, replaced: Sequence[str]) -> Tree:
    """Return a Secret in which some keys are as described, or are missing as they are there."""
    wanted = described.get("data", {})
    merged = secret.get("data", {}) | {name: wanted.get(name) for name in replaced}
    data = {name: text for name, text in merged.items() if text is not None}
    return objects.emptied(secret) | ({"data": data} if data else {})


def _without_added_variables(
    workload: Tree, described: Tree, replaced: Mapping[str, Collection[str]]
) -> Tree:
    """Return a workload without those of some variables that its description does not have."""
    for container in objects.containers_of(workload):
        name = container["name"]
        added = inline_variables(workload, name) - inline_variables(described, name)
        if removed := {variable for variable in added if variable in replaced.get(name, ())}:
            workload = _without_variables(workload, name, removed)
    return workload


def _without_variables(workload: Tree, container: str, removed: Container[str]) -> Tree:
    workload = copy.deepcopy(workload)
    (found,) = (each for each in objects.containers_of(workload) if each["name"] == container)
    if others := [entry for entry in found.pop("env") if entry["name"] not in removed]:
        found["env"] = others
    return workload
