"""Removes the values of a pod's Secrets from what its node reports about it.

A runtime's error quotes the expanded command, and a probe or a failed container can print anything.
More users may read pods and Events than Secrets. The control node redacts these messages before it
stores them, which covers all readers, and agents that are old or have just restarted.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import TYPE_CHECKING

from holdfast.api.objects import first_request
from holdfast.control.access.references import secret_names
from holdfast.system.text.redaction import REDACTED, VALUE_BYTES_MAX, Redactor, redact_credentials

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.api.messages import ObjectView

VALUES_MAX = 500
LEARNED_BYTES_MAX = 64 << 10
"""The limits for one pod. Short values come first, because passwords are short."""


def redactor_for(pod: core.Pod, view: ObjectView) -> Redactor:
    """Return a redactor that knows the Secrets to which a pod refers."""
    containers = (*pod.spec.initContainers, *pod.spec.containers)
    names = (f"{container.name} {container.image}" for container in containers)
    # Variables such as ALLOWED_HOSTS and HOST must not hide these in the failures of probes.
    request = first_request.parse(pod.metadata.annotations.get(first_request.FIRST_REQUEST, ""))
    hosts = (request.host if request else "", "127.0.0.1")
    redactor = Redactor(" ".join((pod.metadata.namespace, pod.metadata.name, *names, *hosts)))
    size_bytes = 0
    for key, value in sorted(islice(_values(pod, view), VALUES_MAX), key=lambda item: len(item[1])):
        size_bytes += len(value)
        if size_bytes > LEARNED_BYTES_MAX:
            break
        redactor.learn(key, value)
    return redactor


def redact_report(text: str, node: str, namespace: str, name: str, view: ObjectView) -> str:
    """Redact a node's text about a pod, by form alone if the pod is gone or is another node's."""
    entry = view.get("pods", namespace, name)
    if entry is not None and entry.message.spec.nodeName == node:
        return redactor_for(entry.message, view).redact_excerpt(text)
    return redact_credentials(text)


def redact_status(new: core.Pod, old: core.Pod, view: ObjectView) -> None:
    """Redact the messages of the containers in the status of `new`."""
    if not (states := list(_failures(new.status))):
        return
    redactor = redactor_for(new, view)
    stored = {run: state.message for run, state in _failures(old.status)}
    for run, state in states:
        earlier = stored.get(run, "")
        is_repeat = repeats(state.message, earlier)
        state.message = earlier if is_repeat else redactor.redact_excerpt(state.message)


def repeats(text: str, stored: str) -> bool:
    """Return whether a stored text is a redaction of this one, whose Secret may have changed."""
    parts = stored.split(REDACTED)
    return len(parts) > 1 and text.startswith(parts[0]) and text.endswith(parts[-1])


def _values(pod: core.Pod, view: ObjectView) -> Iterator[tuple[str, bytes]]:
    for name in secret_names(pod):
        if entry := view.get("secrets", pod.metadata.namespace, name):
            data = entry.message.data
            yield from ((key, value[:VALUE_BYTES_MAX]) for key, value in data.items())


def _failures(
    status: core.PodStatus,
) -> Iterator[tuple[object, core.ContainerStateWaiting | core.ContainerStateTerminated]]:
    """Yield the states that have a message, each after a key for its run of the container.

    The message of a successful container is left out, because programs pass results in it.
    """
    for container in (
        *status.initContainerStatuses[:],
        *status.containerStatuses[:],
        *status.ephemeralContainerStatuses[:],
    ):
        state = container.state
        if state.waiting.message:
            yield (container.name, container.restartCount, state.waiting.reason), state.waiting
        for ended in (state.terminated, container.lastState.terminated):
            if ended.exitCode and ended.message:
                yield (container.name, ended.containerID), ended
