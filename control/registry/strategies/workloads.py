"""The strategies of workloads, which handle legacy template defaults and autoscaled replicas.

The storage format is the cluster-wide version number of the stored data. Format 1 is that of
release 0.1.0.

Pod templates in format 1 contain two defaults that belong only in pods: requests equal to the
limits, and, with hostNetwork, host ports equal to the container ports. The user never wrote them,
so no apply would remove them. Lowering a limit would then be rejected, because the old request
exceeds it, and a host port would stay in use after hostNetwork is turned off. The defaults are
therefore removed when an apply changes the field that they came from. Until then they stay, because
changing a template replaces every pod.

While the cluster writes format 1, a control node running 0.1.0 may become the leader. That release
adds these defaults to every template that lacks them, so it would see each template as new and
create ReplicaSets endlessly. Templates are therefore stored with the defaults in that format.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from holdfast.api import codec
from holdfast.api.errors import ApiError
from holdfast.api.objects.configuration import starts_revision
from holdfast.api.objects.labels import LAST_APPLIED
from holdfast.api.objects.pods import defaults
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy
from holdfast.control.store import formats
from holdfast.control.store.commands import StoreWrite

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core


AUTOSCALERS = "horizontalpodautoscalers.autoscaling"
LEAN_TEMPLATES = 2
"""The first storage format whose templates omit the defaults that are derived from other fields."""


class CoreWorkloadStrategy(Strategy):
    """The strategy of the kinds that keep pods running from a template."""

    def before_update(self, new: Any, old: Any) -> None:
        super().before_update(new, old)
        text = new.metadata.annotations.get(LAST_APPLIED, "")
        if text and text != old.metadata.annotations.get(LAST_APPLIED, ""):
            manifest = _decode_last_applied(type(new), text)
            if manifest is not None:
                _drop_legacy_defaults(
                    new.spec.template.spec, old.spec.template.spec, manifest.spec.template.spec
                )

    def spec_changed(self, new: Any, old: Any) -> bool:
        return super().spec_changed(new, old) or starts_revision(new, old)

    def keep_autoscaled_replicas(self, new: Any, old: Any, context: RequestContext) -> None:
        """Keep the replica count if an update omits it and an HPA scales it.

        Kubernetes would reset it to one.
        """
        if "replicas" not in new.spec.DESCRIPTOR.fields_by_name or new.spec.HasField("replicas"):
            return
        for entry in context.view.list(AUTOSCALERS, old.metadata.namespace):
            target = entry.message.spec.scaleTargetRef
            if (target.kind, target.name) == (old.DESCRIPTOR.name, old.metadata.name):
                new.spec.replicas = old.spec.replicas

    def allocate(self, new: Any, _old: Any, context: RequestContext) -> list[StoreWrite]:
        """Add the legacy template defaults in storage format 1.

        Workloads have nothing to allocate, so the returned list of store writes is always empty.
        """
        if formats.in_view(context.view) < LEAN_TEMPLATES:
            defaults.set_derived_fields(new.spec.template.spec)
        return []


class PodTemplateStrategy(Strategy):
    """Increments a PodTemplate's generation when its template changes."""

    def spec_changed(self, new: Any, old: Any) -> bool:
        return bool(new.template != old.template)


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


STRATEGIES = {
    "daemonsets.apps": CoreWorkloadStrategy(),
    "deployments.apps": CoreWorkloadStrategy(),
    "replicasets.apps": CoreWorkloadStrategy(),
    "replicationcontrollers": CoreWorkloadStrategy(),
    "statefulsets.apps": CoreWorkloadStrategy(),
    "podtemplates": PodTemplateStrategy(),
}
