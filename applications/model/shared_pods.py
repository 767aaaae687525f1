"""Find the services in a pod that several share, because of `network_mode: service:NAME`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.applications.model import names

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Container, Pod, PodTemplateSpec


def containers_of(pod: Pod | PodTemplateSpec) -> dict[str, Container]:
    """Return the containers of a pod or template, by the label value of their services."""
    labels = pod.metadata.labels
    guests = {
        labels.get(names.GUEST_LABEL_PREFIX + each.name, ""): each for each in pod.spec.containers
    }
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
