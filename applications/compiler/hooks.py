"""Compile the `preStart` hooks of a service into init containers.

A hook is the service's container with another command, so it is completed last.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from holdfast.api.messages import copy_of, remove_where
from holdfast.api.objects.replica_settings import RUN_ONCE
from holdfast.applications.compiler.containers import set_numeric_user
from holdfast.applications.model.users import has_named_user

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ServiceHook
    from holdfast.api.core.v1.core_pb2 import Container
    from holdfast.applications.compiler.context import PodDraft

_NOT_INHERITED: Final = ("command", "args", "ports", "readinessProbe", "lifecycle", "stdin", "tty")
_USER_FIELDS: Final = ("runAsUser", "runAsGroup", "runAsNonRoot")


def compile_hooks(pod: PodDraft) -> None:
    """Add the hooks to a pod whose container and other init containers are complete."""
    pairs = [*zip(pod.service.preStart, pod.hooks, strict=True)] if pod.hooks else []
    pod.spec.initContainers.extend(_completed(pod.container, hook, own) for hook, own in pairs)
    if once := [own.name for hook, own in pairs if not hook.perReplica]:
        pod.annotations[RUN_ONCE] = ",".join(once)


def _completed(main: Container, hook: ServiceHook, own: Container) -> Container:
    container, replaced = copy_of(main), {variable.name for variable in own.env}
    for field in _NOT_INHERITED:
        container.ClearField(field)
    remove_where(container.env, lambda variable: variable.name in replaced)
    container.MergeFrom(own)
    if hook.image:
        container.image, container.imagePullPolicy = hook.image, "IfNotPresent"
    if hook.workingDir:
        container.workingDir = hook.workingDir
    if hook.privileged:
        container.securityContext.privileged = True
    if hook.user and not has_named_user(hook.user):
        for user_field in _USER_FIELDS:
            container.securityContext.ClearField(user_field)
        set_numeric_user(container.securityContext, hook.user)
    for mount in container.volumeMounts:
        if mount.mountPath in hook.writablePaths:
            mount.ClearField("readOnly")
    return container
