"""Describe the placeholders of a Swarm stack, such as {{.Task.Slot}}.

Swarm runs Go's templates over host names, variables and mounts. Only its own plain fields count
here, so the template that a Compose project passes to its program in a variable stays as it is.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING

from holdfast.api.applications.v1.applications_pb2 import ApplicationVolume
from holdfast.api.objects import slots, task_templates
from holdfast.api.objects.task_templates import OF_NODE, OF_POD, SLOT, TASK_NAME
from holdfast.applications.compose.reading import ONLY_IN_DEPLOY
from holdfast.applications.model import names, task_values

if TYPE_CHECKING:
    from holdfast.applications.compose.reading import ServiceReading

_FIELD = re.compile(
    r"(?<![\w)])\.(Service\.(ID|Name|Labels)|Node\.(ID|Hostname|Platform)|Task\.(ID|Name|Slot))\b"
)
_MARK = "0slot0"
"""Stands for the slot while a name is made valid."""


def describe(service: ServiceReading) -> ServiceReading:
    """Fill in `templates`, and return the service without a host name that this has taken over."""
    model, spec = service.model, service.spec
    texts = {f"environment.{name}": text for name, text in model.get("environment", {}).items()}
    texts["hostname"] = model.get("hostname")
    used = {key: found for key, text in texts.items() if (found := _used_in(text or ""))}
    for mount in model.get("volumes", ()):
        paths = mount["target"], mount.get("source", "") if mount["type"] == "bind" else ""
        if any(map(_used_in, paths)):
            reason = "a path cannot have placeholders; use a volume with {{.Task.Slot}} in its name"
            service.refuse("volumes", reason)
    if not service.reading.options.is_stack:
        for key in used:
            service.warn(key, f"its placeholders are {ONLY_IN_DEPLOY}")
        return service
    for key, found in used.items():
        _check(service, key, found)
        spec.templates.SetInParent()
        if {SLOT, TASK_NAME} & {*found}:
            _number(service, key)
    if "hostname" not in used:
        return service
    if model.get("network_mode") == "host":
        service.warn("hostname", "ignored, because the service uses the host's network")
    else:
        spec.templates.hostname = model["hostname"]
    return service._replace(model={key: model[key] for key in model if key != "hostname"})


def volume_for(service: ServiceReading, key: str) -> tuple[str, ApplicationVolume]:
    """Return the name that a top-level volume has for a service, and the volume of that name."""
    reading, declared = service.reading, service.reading.project.model["volumes"][key]
    if any(_used_in(str(each)) for each in declared.get("driver_opts", {}).values()):
        reading.refuse(f"volumes.{key}.driver_opts", "only a volume's name can have placeholders")
    name, path = declared["name"], f"volumes.{key}.name"
    if not (found := _used_in(name)):
        return name, ApplicationVolume(name=names.object_name(name))
    is_global, values = service.spec.placement.everyNode, _constants(service, found)
    own = {*found} - values.keys()
    if not reading.options.is_stack:
        reading.refuse(path, "only `holdfast deploy` fills in its placeholders")
    elif unsupported := sorted(own - {SLOT, *(OF_NODE if is_global else ())}):
        advice = "use {{.Task.Slot}}, or mode: global for a volume on each node"
        reading.refuse(path, f"{{{{{unsupported[0]}}}}} cannot name a volume; {advice}")
    name = task_templates.filled(name, values | dict.fromkeys(own, _MARK))
    valid = names.object_name(name)
    if not own:
        return name, ApplicationVolume(name=valid)
    pattern = (valid if _MARK in valid else f"{valid}-{_MARK}").replace(_MARK, slots.NUMBER)
    _number(service, "volumes")
    return name, ApplicationVolume(name=pattern.replace(slots.NUMBER, "1"), slotName=pattern)


def _used_in(text: str) -> list[str]:
    return [each for each in task_templates.placeholders_in(text) if _FIELD.search(each)]


def _constants(service: ServiceReading, found: Iterable[str]) -> dict[str, str]:
    labels = service.model.get("deploy", {}).get("labels", {})
    return task_values.constants(service.reading.project.name, service.name, labels, found)


def _check(service: ServiceReading, key: str, found: list[str]) -> None:
    if {*found} - {*OF_POD, *_constants(service, found)}:
        service.refuse(
            key,
            "it can have only plain placeholders for the ID and the name of the service, the node"
            " and the task, for the slot, and for the service's labels",
        )


def _number(service: ServiceReading, key: str) -> None:
    """Give the pods numbered slots. Those of a global service have their nodes as slots."""
    if service.spec.placement.everyNode:
        return
    service.spec.templates.numbered = True
    is_job = service.model.get("deploy", {}).get("mode") == "replicated-job"
    if is_job and service.reading.project.replicas(service.name) > 1:
        service.refuse(key, "the replicas of a job have no slots; use {{.Task.ID}}")
