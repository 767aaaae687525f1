"""The strategies of workloads.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

from holdfast.api.objects.configuration import starts_revision
from holdfast.control.migrations import pod_templates
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy

AUTOSCALERS = "horizontalpodautoscalers.autoscaling"


class CoreWorkloadStrategy(Strategy):
    """The strategy of the kinds that keep pods running from a template."""

    def before_update(self, new: Any, old: Any) -> None:
        super().before_update(new, old)
        pod_templates.drop_outdated_defaults(new, old)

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


class PodTemplateStrategy(Strategy):
    """Increments a PodTemplate's generation when its template changes."""

    def spec_changed(self, new: Any, old: Any) -> bool:
        return bool(new.template != old.template)


STRATEGIES = {
    "daemonsets.apps": CoreWorkloadStrategy(),
    "deployments.apps": CoreWorkloadStrategy(),
    "replicasets.apps": CoreWorkloadStrategy(),
    "replicationcontrollers": CoreWorkloadStrategy(),
    "statefulsets.apps": CoreWorkloadStrategy(),
    "podtemplates": PodTemplateStrategy(),
}
