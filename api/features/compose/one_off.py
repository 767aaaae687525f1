"""Derive the pod of a release command, or of `run`, from the workload of a service.

It is derived from the workload with its edits, so it has the variables and volumes that the
service really has.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence

from holdfast.api.features.compose import containers, names
from holdfast.api.features.compose.context import Tree, compact
from holdfast.api.features.releases import objects
from holdfast.api.objects import completion
from holdfast.api.objects.first_request import FIRST_REQUEST

SHELL = ("/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec sh")
"""The command of a one-off pod for which the user has named none."""
_PROBES = ("readinessProbe", "livenessProbe", "startupProbe")


def main_container(workload: Tree) -> Tree:
    """Return the container that is named after a workload, or else its first one."""
    name, first = (
        workload["metadata"]["name"],
        objects.template_of(workload)["spec"]["containers"][0],
    )
    return next((each for each in objects.containers_of(workload) if each["name"] == name), first)


def template_for(workload: Tree, command: Sequence[str], container_name: str = "") -> Tree:
    """Return a template that runs a command once, as the argument of the image's entry point.

    Without a command, it runs the service's own. The pod gets no requests and no name in DNS, but
    keeps the labels by which NetworkPolicies admit it. Other containers become sidecars.
    """
    workload = copy.deepcopy(workload)
    template = objects.template_of(workload)
    spec, metadata = template["spec"], template["metadata"]
    named = (each for each in objects.containers_of(workload) if each["name"] == container_name)
    main = next(named, main_container(workload))
    others = [each | {"restartPolicy": "Always"} for each in spec["containers"] if each is not main]
    if any(each is main for each in spec["containers"]):
        spec["initContainers"] = [*spec.get("initContainers", ()), *others]
    else:  # It owns the network of the others, which need it, but which it does not need.
        spec["initContainers"] = spec["initContainers"][: spec["initContainers"].index(main)]
    for container in (*spec["initContainers"], main):
        container.pop("ports", None)
    for field in (*_PROBES, "lifecycle", "restartPolicy"):
        main.pop(field, None)
    if command:
        main["args"] = [containers.escape(word) for word in command]
    labels = {
        key: names.label_value(f"{value}-run") if key == names.SERVICE_LABEL else value
        for key, value in metadata.get("labels", {}).items()
        if not key.startswith(names.ALIAS_LABEL_PREFIX)
    }
    annotations = dict(metadata.get("annotations", {}))
    for key in (FIRST_REQUEST, completion.MAY_COMPLETE):
        annotations.pop(key, None)
    spec |= {"containers": [main], "restartPolicy": "Never"}
    # A rule that keeps the service's replicas apart would leave no node for this pod.
    spec.get("affinity", {}).pop("podAntiAffinity", None)
    spec.pop("topologySpreadConstraints", None)
    return {"metadata": compact({"labels": labels, "annotations": annotations}), "spec": spec}
