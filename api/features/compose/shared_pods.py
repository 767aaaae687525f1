"""Put services with `network_mode: service:NAME` into the pod of the service that they name.

That owner becomes a sidecar, so none of its guests runs before it has started. Otherwise a guest's
traffic could leave the node outside the owner's VPN. The workload has the owner's name and label.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from holdfast.api.features.compose import names
from holdfast.api.features.compose.context import PodDraft, Tree
from holdfast.api.features.compose.errors import invalid

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, Pod, PodTemplateSpec
    from holdfast.api.features.compose.projects import ComposeProject

GUEST_PREFIX = "guest.compose.holdfast.dev/"
"""A pod's label for each guest's container, whose value is the label value of its service."""
HEALTHY_WITHIN_S = 600


def complete(project: ComposeProject, selected: Sequence[str]) -> list[str]:
    """Return the selected services, and the active ones that share a pod with them."""
    owners = set(map(project.pod_of, selected))
    guests = {name for name in project.services if project.pod_of(name) in owners - {name}}
    active = guests.intersection(project.select(with_dependencies=False))
    return [*selected, *sorted((owners | active).difference(selected))]


def merge(owner: PodDraft, guests: Sequence[PodDraft]) -> list[Tree]:
    """Add the guests to their owner's pod, and return its containers. Raises ApiError."""
    if not guests:
        return [owner.container]
    sidecar: Tree = owner.container | {"restartPolicy": "Always"}
    conditions = {guest.service["depends_on"][owner.name]["condition"] for guest in guests}
    if "service_healthy" in conditions and (probe := sidecar.get("readinessProbe")):
        sidecar["startupProbe"] = probe | {
            "periodSeconds": 2,
            "failureThreshold": HEALTHY_WITHIN_S // 2,
        }
    owner.spec["initContainers"] = [*owner.spec.get("initContainers", ()), sidecar]
    for guest in guests:
        _rename_own_parts(guest)
        _merge_fields(owner.spec, guest.spec, guest)
        owner.labels = guest.labels | owner.labels
        owner.labels[GUEST_PREFIX + guest.container["name"]] = names.label_value(guest.name)
        owner.is_exclusive |= guest.is_exclusive
        owner.holds_host_port |= guest.holds_host_port
        for other in guests:
            if other.name in guest.service["depends_on"]:
                guest.warn(
                    f"depends_on.{other.name}", "ignored: they share a pod, and start together"
                )
    return [guest.container for guest in guests]


def _rename_own_parts(guest: PodDraft) -> None:
    suffix, helpers = f"-{names.digest(guest.name)}", guest.spec.get("initContainers", [])
    volumes = [volume for volume in guest.spec.get("volumes", ()) if "emptyDir" in volume]
    private = {volume["name"] for volume in volumes}
    for container in (guest.container, *helpers):
        for mount in container.get("volumeMounts", ()):
            mount["name"] += suffix if mount["name"] in private else ""
    for part in (*volumes, *helpers):
        part["name"] += suffix


def _merge_fields(ours: Tree, theirs: Tree, guest: PodDraft) -> None:
    for key, value in theirs.items():
        if key == "terminationGracePeriodSeconds":
            ours[key] += value  # They stop one after the other.
        elif key == "securityContext":
            _merge_fields(ours.setdefault(key, {}), value, guest)
        elif isinstance(value, list):
            ours[key] = [
                *ours.get(key, ()),
                *(item for item in value if item not in ours.get(key, ())),
            ]
        elif ours.setdefault(key, value) != value:
            reason = f"the services share a pod, but need different values of its {key}"
            raise invalid(f"services.{guest.name}.network_mode", reason)


def containers_of(pod: Pod | PodTemplateSpec) -> dict[str, Container]:
    """Return the containers of a pod or template, by the label value of their services."""
    labels = pod.metadata.labels
    guests = {labels.get(GUEST_PREFIX + each.name, ""): each for each in pod.spec.containers}
    guests.pop("", None)
    sidecars = (each for each in pod.spec.initContainers if guests and each.restartPolicy)
    return {labels.get(names.SERVICE_LABEL, ""): next(sidecars, pod.spec.containers[0]), **guests}


def split(pod: Pod) -> list[Pod]:
    """Return a pod for each service in this one, which has only that service's container."""
    if len(by_service := containers_of(pod)) == 1:
        return [pod]
    statuses, parts = (*pod.status.initContainerStatuses, *pod.status.containerStatuses), []
    for service, container in by_service.items():
        part = type(pod).FromString(pod.SerializeToString())
        part.metadata.uid += f"/{service}"
        part.metadata.labels.update({names.SERVICE_LABEL: service})
        del part.spec.containers[:], part.status.containerStatuses[:]
        part.spec.containers.append(container)
        part.status.containerStatuses.extend(
            each for each in statuses if each.name == container.name
        )
        parts.append(part)
    return parts
