"""Remove the defaults that format 1 stored in the pod templates of workloads.

They belong only in pods: requests equal to the limits, and, with hostNetwork, host ports equal to
the container ports. The user never wrote them, so no apply would remove them. Lowering a limit
would then be rejected, because the old request exceeds it, and a host port would stay in use after
hostNetwork is turned off. The defaults are therefore removed when an apply changes the field that
they came from. Until then they stay, because changing a template replaces every pod.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.objects.labels import LAST_APPLIED

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


def drop_outdated_defaults(new: Any, old: Any) -> None:
    """Remove from the workload `new` the defaults whose source fields an apply has changed."""
    text = new.metadata.annotations.get(LAST_APPLIED, "")
    if text and text != old.metadata.annotations.get(LAST_APPLIED, ""):
        manifest = _decode_last_applied(type(new), text)
        if manifest is not None:
            _drop_legacy_defaults(
                new.spec.template.spec, old.spec.template.spec, manifest.spec.template.spec
            )


def _decode_last_applied(message_type: Any, text: str) -> Any:
    """Decode the last-applied annotation, or return None if it does not hold an object."""
    try:
        tree = codec.load_json(text)
    except ApiError:
        return None
    return codec.from_json(message_type, tree)[0] if isinstance(tree, dict) else None


def _drop_legacy_defaults(new: core.PodSpec, old: core.PodSpec, applied_spec: core.PodSpec) -> None:
    """Remove the legacy defaults whose source fields have changed.

    `applied_spec` is the pod spec in the manifest that the user applied.
    """
    for field in ("initContainers", "containers"):
        before = {container.name: container for container in getattr(old, field)}
        applied = {container.name: container for container in getattr(applied_spec, field)}
        for container in getattr(new, field):
            if container.name in before and container.name in applied:
                versions = container, before[container.name], applied[container.name]
                _drop_legacy_requests(*(version.resources for version in versions))
                if old.hostNetwork and not new.hostNetwork:
                    _drop_legacy_host_ports(*versions)


def _drop_legacy_requests(
    new: core.ResourceRequirements,
    old: core.ResourceRequirements,
    written: core.ResourceRequirements,
) -> None:
    for resource, request in list(new.requests.items()):
        limit = old.limits.get(resource)
        implied = limit is not None and request == limit
        if implied and resource not in written.requests and new.limits.get(resource) != limit:
            new.requests.pop(resource)


def _drop_legacy_host_ports(
    new: core.Container, old: core.Container, written: core.Container
) -> None:
    implied = {port.containerPort for port in old.ports if port.hostPort == port.containerPort}
    implied -= {port.containerPort for port in written.ports if port.hostPort}
    for port in new.ports:
        if port.containerPort in implied and port.hostPort == port.containerPort:
            port.ClearField("hostPort")
