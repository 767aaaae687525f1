"""Derive the pod of a release command, or of `run`, from the workload of a service.

It is derived from the workload with its edits, so it has the variables and volumes that the
service really has.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from holdfast.api.core.v1.core_pb2 import Container, PodTemplateSpec
from holdfast.api.messages import copy_of, remove_where
from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
from holdfast.api.objects import application_helpers, run_states
from holdfast.api.objects.first_request import FIRST_REQUEST
from holdfast.api.objects.pods import runtime_options
from holdfast.api.objects.replica_settings import RUN_ONCE
from holdfast.api.objects.run_states import CONFIG_HASH
from holdfast.applications.model import names
from holdfast.applications.model.service_workloads import ServiceWorkload, template_of

SHELL = ("/bin/sh", "-c", "command -v bash >/dev/null && exec bash; exec sh")
"""The command of a one-off pod for which the user has named none."""


def main_container(workload: ServiceWorkload, name: str = "") -> Container:
    """Return the container of this name, or else of the workload's, or else the first one."""
    spec = template_of(workload).spec
    by_name = {each.name: each for each in (*spec.initContainers, *spec.containers)}
    return by_name.get(name, by_name.get(workload.metadata.name, spec.containers[0]))


def template_for(
    workload: ServiceWorkload, command: Sequence[str], container_name: str = ""
) -> PodTemplateSpec:
    """Return a template that runs a command once, as the argument of the image's entry point.

    Without a command, it runs the service's own. The pod gets no requests and no name in DNS, but
    keeps the labels by which NetworkPolicies admit it. Other containers become sidecars.
    """
    source, main = template_of(workload), copy_of(main_container(workload, container_name))
    template = PodTemplateSpec(spec=source.spec)
    spec, helpers = template.spec, [each.name for each in source.spec.initContainers]
    if main.name in helpers:  # It owns the network of the others, and does not need them.
        del spec.initContainers[helpers.index(main.name) :]
    else:
        for other in source.spec.containers:
            if other.name != main.name:
                spec.initContainers.append(other)
                spec.initContainers[-1].restartPolicy = "Always"
    remove_where(spec.initContainers, lambda each: application_helpers.is_hook(each.name))
    for container in (*spec.initContainers, main):
        container.ClearField("ports")
    for field in ("readinessProbe", "livenessProbe", "startupProbe", "lifecycle", "restartPolicy"):
        main.ClearField(field)
    if command:
        main.args[:] = map(escape, command)
    del spec.containers[:]
    spec.containers.append(main)
    spec.restartPolicy = "Never"
    # A rule that keeps the service's replicas apart would leave no node for this pod.
    if spec.affinity.HasField("podAntiAffinity"):
        spec.affinity.ClearField("podAntiAffinity")
    spec.ClearField("topologySpreadConstraints")
    _copy_metadata(source.metadata, template.metadata)
    runtime_options.remove_unused(template)
    return template


def _copy_metadata(source: ObjectMeta, target: ObjectMeta) -> None:
    for key, value in source.labels.items():
        if key == names.SERVICE_LABEL:
            target.labels[key] = names.one_off_label(value)
        elif not key.startswith(names.ALIAS_LABEL_PREFIX):
            target.labels[key] = value
    for key, value in source.annotations.items():
        if key not in (FIRST_REQUEST, run_states.MAY_COMPLETE, RUN_ONCE, CONFIG_HASH):
            target.annotations[key] = value


def escape(text: str) -> str:
    """Return a text in which the node expands no `$(NAME)` and collapses no `$$`."""
    return re.sub(r"\$(?=[$(])", "$$", text)
