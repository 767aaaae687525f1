"""Keep the releases of an application's copy from acting on the original (I14).

A copy is deployed from the same description as its original, which names the original's hosts and
schedules. Its hosts therefore change only by `holdfast app`, and its tasks stay suspended.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Mapping, Sequence

from holdfast.api.features.compose import names
from holdfast.api.features.releases import objects
from holdfast.api.features.releases.changes import LiveTrees
from holdfast.api.features.releases.merge import Tree
from holdfast.api.features.releases.records import CLAIM, WORKLOADS, ObjectChange

COPIED_FROM = "holdfast.dev/copied-from"
"""On the objects of a copy: the namespace of the original."""
MARKED_KINDS = (*WORKLOADS, CLAIM)
SITE_COPY_LABEL = "holdfast.dev/site-copy"
"""On the pods of a site's copy, which have no other label in common: the name of the site."""


def egress_policy(application: str) -> str:
    """Return the name of the NetworkPolicy that keeps a copy from outside services.

    It lacks the application's labels, so that it stays for as long as the original's credentials
    do: no release prunes it, and only a removal with the data deletes it.
    """
    return names.object_name("holdfast-copy", application)


def pod_labels(application: str, *, is_site: bool) -> dict[str, str]:
    """Return the labels by which that policy selects the copy's pods."""
    return {SITE_COPY_LABEL if is_site else names.PROJECT_LABEL: names.label_value(application)}


def with_pod_labels(tree: Tree, labels: Mapping[str, str]) -> Tree:
    """Return an object whose pods, if it has any, have these labels."""
    if not labels or not objects.template_of(tree):
        return tree
    tree = copy.deepcopy(tree)
    objects.template_of(tree).setdefault("metadata", {}).setdefault("labels", {}).update(labels)
    return tree


def original_of(live: LiveTrees) -> str:
    """Return the namespace from which an application was copied, or ""."""
    marks = (objects.annotations_of(tree).get(COPIED_FROM, "") for tree in live.values())
    return next(filter(None, marks), "")


def confine(
    wanted: Sequence[ObjectChange], live: LiveTrees
) -> tuple[list[ObjectChange], list[str]]:
    """Return the changes that a description may make to an application, and the warnings."""
    if not (original := original_of(live)):
        return [*wanted], []
    labels = {
        key: value
        for tree in live.values()
        for key, value in objects.template_of(tree).get("metadata", {}).get("labels", {}).items()
        if key == SITE_COPY_LABEL
    }
    kept = [
        _confined(each, original, labels)
        for each in wanted
        if each.kind != "Ingress" or not each.after
    ]
    warning = (
        f'this is a copy of the application in "{original}", so it does not get the described'
        " hosts. To change its own: holdfast app host"
    )
    return kept, [warning] if len(kept) < len(wanted) else []


def _confined(change: ObjectChange, original: str, labels: Mapping[str, str]) -> ObjectChange:
    if change.after is None or change.kind not in MARKED_KINDS:
        return change
    after = with_pod_labels(objects.annotated(change.after, {COPIED_FROM: original}), labels)
    if change.kind == "CronJob" and (change.before is None or change.before["spec"].get("suspend")):
        after["spec"] = after["spec"] | {"suspend": True}
    return change._replace(after=after)
