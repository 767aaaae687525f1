"""Swarm's placeholders, such as {{.Task.Slot}}, in the variables and the host name of a pod.

The node fills them in, because some depend on it, and variables come from a Secret. All that it
needs is in the pod. Other text in braces stays as it is, since many programs take templates of
their own in variables.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.objects import slots

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod

TEMPLATES = "holdfast.dev/task-templates"
"""On a pod or its template: `PodTemplates` as JSON."""
SERVICE_NAME, SLOT, TASK_NAME = ".Service.Name", ".Task.Slot", ".Task.Name"
OF_NODE = (".Node.Hostname", ".Node.ID")
OF_POD = (*OF_NODE, SLOT, TASK_NAME, ".Task.ID")
"""The placeholders whose values differ between the pods of a service."""
ID_LENGTH = 25
"""That of Swarm's IDs."""
_PLACEHOLDER = re.compile(r"\{\{([^{}]{1,512})\}\}")


class PodTemplates(NamedTuple):
    """What a pod fills in."""

    hostname: str = ""
    variables: Sequence[str] = ()
    """The names of those that have placeholders."""
    constants: Mapping[str, str] = MappingProxyType({})
    """The values of the placeholders that are the same in all pods."""

    def annotation(self) -> str:
        """Return the value of `TEMPLATES`."""
        fields = {"hostname": self.hostname, "variables": [*self.variables]}
        return json.dumps(fields | {"constants": {**self.constants}}, sort_keys=True)


def placeholders_in(text: str) -> list[str]:
    """Return what is between each pair of double braces, without needless spaces."""
    return [" ".join(match[1].split()) for match in _PLACEHOLDER.finditer(text)]


def filled(text: str, values: Mapping[str, str]) -> str:
    """Return a text with those placeholders replaced that have a value."""
    return _PLACEHOLDER.sub(lambda match: values.get(" ".join(match[1].split()), match[0]), text)


def templates_of(pod: Pod) -> PodTemplates | None:
    """Return what a pod's annotation says, or None if it has no valid one."""
    if not (text := pod.metadata.annotations.get(TEMPLATES)):
        return None
    try:
        found = PodTemplates(**json.loads(text))
        texts = (found.hostname, *found.variables, *found.constants.values())
        "".join(texts).encode()
    except (ValueError, TypeError, AttributeError, RecursionError):
        return None
    return found


def hostname_of(pod: Pod) -> str:
    """Return the host name that a pod on a node gets from its template, or ""."""
    if (found := templates_of(pod)) is None:
        return ""
    return re.sub(r"[^\w.-]", "-", filled(found.hostname, _values(pod, found)), flags=re.ASCII)


def variables_of(pod: Pod, variables: Mapping[str, str]) -> dict[str, str]:
    """Return those of a container's variables that have placeholders, filled in."""
    if (found := templates_of(pod)) is None:
        return {}
    values = _values(pod, found)
    return {name: filled(variables[name], values) for name in found.variables if name in variables}


def dns_label(hostname: str) -> str:
    """Return the label under which an endpoint with this host name is found."""
    return re.sub("[^a-z0-9]", "-", hostname.lower())[:63].strip("-")


def _values(pod: Pod, templates: PodTemplates) -> dict[str, str]:
    """A pod without a slot, such as that of a release command, stands for the first."""
    node, task = pod.spec.nodeName, pod.metadata.uid.replace("-", "")[:ID_LENGTH]
    slot = node if slots.is_per_node(pod) else slots.number_of(pod) or "1"
    name = f"{templates.constants.get(SERVICE_NAME, '')}.{slot}.{task}"
    own = dict(zip(OF_POD, (node, node, slot, name, task), strict=True))
    return {**templates.constants, **own}
