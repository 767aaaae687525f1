"""Resolve arguments such as `web-1`, `deployment/web` or `service/web` to a pod and a container."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import readiness

if TYPE_CHECKING:
    from holdfast.api.client import Client

DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"


async def resolve_pod(client: Client, word: str, namespace: str) -> Any:
    """Return the pod that the command-line argument `word` names. Raises ApiError if there is none.

    Among the pods of a workload or Service, a ready pod is preferred, then the first by name.
    A terminating pod, which may still be ready, is chosen only if there is no other.
    """
    from holdfast.cli.input import resource_args

    if "/" not in word:
        return await client.get("pods", word, namespace)
    try:
        kinds.by_word(word.partition("/")[0])  # Custom kinds cannot be fetched in the event loop.
    except ApiError:
        raise ApiError(Reason.BAD_REQUEST, f'"{word}" is not a pod, workload or Service') from None
    kind, name = resource_args.parse_one((word,))
    if kind.resource == "pods":
        return await client.get("pods", name, namespace)
    candidates = await list_selected_pods(client, kind.resource, name, namespace)
    if not candidates:
        raise ApiError(Reason.NOT_FOUND, f"{word} has no pods")
    staying = [pod for pod in candidates if not pod.metadata.HasField("deletionTimestamp")]
    return min(
        staying or candidates, key=lambda pod: (not readiness.pod_ready(pod), pod.metadata.name)
    )


async def list_selected_pods(client: Client, resource: str, name: str, namespace: str) -> list[Any]:
    """Return the pods that a Service selects, or that belong to a workload."""
    from holdfast.api import selectors

    owner = await client.get(resource, name, namespace)
    if resource == "services":
        labels = ",".join(f"{key}={value}" for key, value in sorted(owner.spec.selector.items()))
        if not labels:
            raise ApiError(Reason.BAD_REQUEST, f'service "{name}" selects no pods')
        return (await client.list("pods", namespace, labels=labels)).objects
    if not hasattr(getattr(owner, "spec", None), "selector"):
        raise ApiError(Reason.BAD_REQUEST, f"{resource} have no pods of their own")
    selector = selectors.from_message(owner.spec.selector)
    listing = await client.list("pods", namespace)
    selected = (pod for pod in listing.objects if selector.matches(pod.metadata.labels))
    return [pod for pod in selected if not is_foreign(pod, owner)]


def is_foreign(pod: Any, selecting: Any) -> bool:
    """Return whether `selecting` is a workload, and the pod belongs to another one."""
    from holdfast.api.objects import owners

    controller = owners.controller_of(pod.metadata)
    if controller is None or not hasattr(selecting.spec, "template"):
        return False
    if (selecting.DESCRIPTOR.name, controller.kind) != ("Deployment", "ReplicaSet"):
        return bool(controller.uid != selecting.metadata.uid)
    replica_set = f"ReplicaSet/{controller.name}"
    # A ReplicaSet that is not named after a Deployment may have been adopted by this one.
    own = (replica_set, f"Deployment/{selecting.metadata.name}")
    return owners.workload_of(replica_set, pod.metadata.labels) not in own


def all_containers(pod: Any) -> list[Any]:
    """Return the pod's regular, init and ephemeral containers, which all have the same fields."""
    ephemerals = (ephemeral.ephemeralContainerCommon for ephemeral in pod.spec.ephemeralContainers)
    return [*pod.spec.containers, *pod.spec.initContainers, *ephemerals]


def container_state(pod: Any, name: str, *, last: bool = False) -> Any:
    """Return a container's state, or with `last` the state of its previous run.

    The state is empty if the pod's status has none.
    """
    from holdfast.api.core.v1 import core_pb2 as core

    pod_status = pod.status
    lists = (
        pod_status.containerStatuses,
        pod_status.initContainerStatuses,
        pod_status.ephemeralContainerStatuses,
    )
    for status in (status for statuses in lists for status in statuses):
        if status.name == name:
            return status.lastState if last else status.state
    return core.ContainerState()


def resolve_container(pod: Any, requested: str, *, quiet: bool = False) -> str:
    """Return the requested container, the one in the default-container annotation, or the first.

    If the first of several is chosen, a note goes to standard error unless `quiet` is set. Raises
    ApiError, listing the pod's containers, if the requested one does not exist.
    """
    names: list[str] = [c.name for c in all_containers(pod)]
    if requested:
        if requested not in names:
            message = f'container "{requested}" is not in pod "{pod.metadata.name}": it has '
            raise ApiError(Reason.NOT_FOUND, message + ", ".join(names))
        return requested
    default_name: str = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
    if default_name in names:
        return default_name
    if default_name and not quiet:
        click.echo(
            f'Default container name "{default_name}" not found in pod {pod.metadata.name}',
            err=True,
        )
    if len(names) > 1 and not quiet:
        suffixes = {c.name: " (init)" for c in pod.spec.initContainers}
        suffixes |= {
            c.ephemeralContainerCommon.name: " (ephem)" for c in pod.spec.ephemeralContainers
        }
        choices = ", ".join(name + suffixes.get(name, "") for name in names)
        click.echo(f'Defaulted container "{names[0]}" out of: {choices}', err=True)
    return names[0]
