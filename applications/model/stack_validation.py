"""The part of an Application's validation that concerns placement, slots and their timing.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.objects.slots import NUMBER
from holdfast.api.values import names as name_rules
from holdfast.applications.model import descriptions, slots
from holdfast.applications.model.descriptions import START_FIRST, STOP_FIRST

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationService, ApplicationSpec
    from holdfast.api.objects.field_errors import FieldErrors

RULES_MAX = 64
"""The most constraints of a service, and the most labels over which it is spread."""
HOSTNAME_BYTES_MAX = 512
"""The limit on a host name with its placeholders."""


def validate_settings(service: ApplicationService, path: str, errors: FieldErrors) -> None:
    """Report the errors that depend on nothing but a service itself."""
    placement, update = service.placement, service.update
    numbers = {
        "placement.maxPerNode": placement.maxPerNode,
        "restart.delaySeconds": service.restart.delaySeconds,
        "restart.windowSeconds": service.restart.windowSeconds,
        "update.parallelism": update.parallelism,
        "update.delaySeconds": update.delaySeconds,
        "update.rollbackPace.parallelism": update.rollbackPace.parallelism,
        "update.rollbackPace.delaySeconds": update.rollbackPace.delaySeconds,
    }
    for field, number in numbers.items():
        errors.not_negative(f"{path}.{field}", number)
    if order := update.rollbackPace.order:
        errors.one_of(f"{path}.update.rollbackPace.order", order, (START_FIRST, STOP_FIRST))
    is_counted = service.restart.windowSeconds or service.restart.afterSuccess
    if is_counted and not service.maxRestarts:
        errors.forbidden(f"{path}.restart", "windowSeconds and afterSuccess need maxRestarts")
    if len(service.templates.hostname.encode()) > HOSTNAME_BYTES_MAX:
        errors.too_long(f"{path}.templates.hostname", HOSTNAME_BYTES_MAX)
    is_counting = service.HasField("replicas") or service.templates.numbered
    if placement.everyNode and (is_counting or not descriptions.is_lasting(service)):
        reason = "it needs a service that keeps running, without replicas or numbered pods"
        errors.forbidden(f"{path}.placement.everyNode", reason)
    _rules(service, f"{path}.placement", errors)


def _rules(service: ApplicationService, path: str, errors: FieldErrors) -> None:
    constraints, labels = service.placement.constraints, service.placement.spreadLabels
    if (count := max(len(constraints), len(labels))) > RULES_MAX:
        errors.too_many(path, count, RULES_MAX)
        return
    for index, rule in enumerate(constraints):
        item = f"{path}.constraints[{index}]"
        errors.name(f"{item}.key", rule.key, name_rules.qualified(rule.key))
        errors.one_of(f"{item}.operator", rule.operator, ("In", "NotIn"))
        if not rule.values:
            errors.required(f"{item}.values")
        for value in rule.values:
            errors.rule(f"{item}.values", value, name_rules.label_value(value))
    seen: set[str] = set()
    for index, label in enumerate(labels):
        errors.name(f"{path}.spreadLabels[{index}]", label, name_rules.qualified(label))
        errors.unique(f"{path}.spreadLabels[{index}]", label, seen)


def validate_sharing(spec: ApplicationSpec, path: str, errors: FieldErrors) -> None:
    """Report the pods and volumes that services with slots cannot share."""
    for index, volume in enumerate(spec.volumes):
        if pattern := volume.slotName:
            broken = name_rules.subdomain(pattern.replace(NUMBER, "1000000"))
            if NUMBER not in pattern or not descriptions.is_claim(volume):
                broken = f"must have {NUMBER}, and belong to a claim"
            errors.rule(f"{path}.volumes[{index}].slotName", pattern, broken)
    per_slot = {volume.name for volume in spec.volumes if volume.slotName}
    per_node = {
        name: each.name
        for each in filter(slots.is_global, spec.services)
        for name in slots.patterns_of(spec, each)
    }
    special = {e.name for e in spec.services if slots.is_global(e) or e.HasField("templates")}
    for index, service in enumerate(spec.services):
        item, owner = f"{path}.services[{index}]", descriptions.pod_of(service)
        is_special = {owner, service.name} & special or service.placement.ByteSize()
        if owner != service.name and is_special:
            reason = "neither service may be global or have placeholders, and only one a placement"
            errors.forbidden(f"{item}.networkMode", reason)
        for name in dict.fromkeys(mount.volume for mount in service.mounts):
            if per_node.get(name, service.name) != service.name:
                errors.forbidden(
                    f"{item}.mounts",
                    f"the global service {per_node[name]} has the volume {name} once on each node,"
                    " so no other can mount it; make it shared, or use a bind mount",
                )
            elif name in per_slot and slots.kind_of(service) is None:
                errors.forbidden(f"{item}.mounts", f"the volume {name} needs pods with slots")
