"""Build the ephemeral containers and pods that `holdfast debug` creates.

In each function, `opts` holds the command's flags by name, plus three parsed values: "arguments"
(those after `--`), "variables" (from --env) and "images" (from --set-image).

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason
from holdfast.api.objects import applysets
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.cli import pods
from holdfast.cli.debug import profiles
from holdfast.cli.debug.profiles import DebugStyle

MANAGED_BY = ("app.kubernetes.io/managed-by", "kubectl-debug")
_PROBES = {
    "keep_liveness": "livenessProbe",
    "keep_readiness": "readinessProbe",
    "keep_startup": "startupProbe",
}


def ephemeral_container(pod: Any, name: str, opts: dict[str, Any]) -> core.EphemeralContainer:
    """Return an ephemeral container for a running pod."""
    result = core.EphemeralContainer()
    _apply_flags(result.ephemeralContainerCommon, name, opts)
    if opts["target_container"]:
        result.targetContainerName = opts["target_container"]
    profiles.apply(opts["profile"], DebugStyle.EPHEMERAL, pod, result.ephemeralContainerCommon)
    return result


def node_pod(node: str, name: str, opts: dict[str, Any]) -> core.Pod:
    """Return a pod that runs on a node and tolerates all of its taints."""
    result = core.Pod()
    result.metadata.name = name
    result.metadata.labels[MANAGED_BY[0]] = MANAGED_BY[1]
    result.spec.nodeName, result.spec.restartPolicy = node, "Never"
    result.spec.tolerations.add(operator="Exists")
    container = result.spec.containers.add()
    _apply_flags(container, opts["container"] or "debugger", opts)
    profiles.apply(opts["profile"], DebugStyle.NODE, result, container)
    return result


def pod_copy(pod: Any, name: str, opts: dict[str, Any]) -> tuple[core.Pod, str]:
    """Return a copy of a pod with one container added or changed, and that container's name.

    `name` is used for an added container. The returned name is "" if only images were changed.
    Raises ApiError if the container to change does not exist.
    """
    result = _copy_pod(pod, opts)
    for container in result.spec.containers:
        image = opts["images"].get(container.name, opts["images"].get("*"))
        if image:
            container.image = image
    container_name = opts["container"]
    chosen: Any = next(
        (candidate for candidate in result.spec.containers if candidate.name == container_name),
        None,
    )
    if chosen is None:
        if not opts["image"]:
            if opts["images"] and not opts["arguments"]:
                return result, ""
            message = (
                f'pod "{pod.metadata.name}" has no container "{container_name}": --image adds one'
            )
            raise ApiError(Reason.NOT_FOUND, message)
        chosen = result.spec.containers.add()
    _apply_flags(chosen, chosen.name or name, opts)
    profiles.apply(opts["profile"], DebugStyle.COPY, result, chosen)
    return result, chosen.name


def _copy_pod(pod: Any, opts: dict[str, Any]) -> core.Pod:
    result = core.Pod(spec=pod.spec)
    result.metadata.name, result.metadata.namespace = opts["copy_to"], pod.metadata.namespace
    if opts["keep_labels"]:
        result.metadata.labels.update(pod.metadata.labels)
    if opts["keep_annotations"]:
        result.metadata.annotations.update(pod.metadata.annotations)
    # With these, the next `apply --prune` would delete the copy.
    result.metadata.labels.pop(applysets.PART_OF, None)
    result.metadata.annotations.pop(LAST_APPLIED, None)
    result.spec.ClearField("ephemeralContainers")
    if not opts["same_node"]:
        result.spec.ClearField("nodeName")
    if not opts["keep_init_containers"]:
        result.spec.ClearField("initContainers")
    if opts["share_processes"] is not None:
        result.spec.shareProcessNamespace = opts["share_processes"]
    for container in result.spec.containers:
        for flag, probe in _PROBES.items():
            if not opts[flag]:
                container.ClearField(probe)  # type: ignore[arg-type]
    return result


def _apply_flags(container: Any, name: str, opts: dict[str, Any]) -> None:
    """Apply the flags to a new or existing container."""
    container.name = name
    if opts["image"]:
        container.image = opts["image"]
    if opts["image_pull_policy"]:
        container.imagePullPolicy = opts["image_pull_policy"]
    if opts["arguments"]:
        container.ClearField("args")
        words = container.args if opts["arguments_only"] else container.command
        words[:] = opts["arguments"]
    if opts["variables"]:
        container.ClearField("env")
        for key, value in opts["variables"].items():
            container.env.add(name=key, value=value)
    for flag in ("stdin", "tty"):
        if opts[flag]:
            setattr(container, flag, True)
        else:
            container.ClearField(flag)


def free_name(pod: Any, suffixes: Any) -> str:
    """Return the first name "debugger-SUFFIX" that the pod does not use, trying `suffixes`."""
    used_names = {container.name for container in pods.all_containers(pod)}
    return next(
        name for name in (f"debugger-{suffix}" for suffix in suffixes) if name not in used_names
    )
