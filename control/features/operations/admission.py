"""Records who creates an Operation, and requires that they may exec into its pods.

The spec is immutable and no role grants writing the status, so nobody can later change what
runs or as whom. The permission is checked again for each pod when its turn comes, together with the
admission of pods/exec.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError, Cause, Reason
from holdfast.api.features.operations import operations
from holdfast.api.identity import ADMINS
from holdfast.api.objects import conditions
from holdfast.api.objects.field_errors import FieldErrors
from holdfast.control.access.authorization import AuthorizationDecision, decide
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.plugins import AdmissionRegistry
from holdfast.control.registry.strategies.generic import Strategy

if TYPE_CHECKING:
    from holdfast.api.operations.v1.operations_pb2 import Operation


class OperationStrategy(Strategy):
    """Ties an Operation to its creator's permissions."""

    def before_create(self, new: Operation, context: RequestContext) -> None:
        super().before_create(new, context)
        status, caller = new.status, context.caller
        status.phase = "Pending"
        conditions.set_condition(
            status.conditions, operations.RECONCILING, "True", context.now, "Pending", "not started"
        )
        status.creator.username = caller.name
        if caller.uid:
            status.creator.uid = caller.uid
        status.creator.groups.extend(caller.groups)
        for key, values in caller.extra:
            status.creator.extra.get_or_create(key).items.extend(values)

    def before_update(self, new: Operation, old: Operation) -> None:
        super().before_update(new, old)
        if old.spec.cancel:  # Applying the original manifest again must not resume it.
            new.spec.cancel = True

    def admit(self, new: Operation, old: Operation | None, context: RequestContext) -> None:
        if old is not None:
            return

        def may_exec(name: str) -> AuthorizationDecision:
            return decide(
                context.caller,
                "create",
                "pods",
                namespace=new.metadata.namespace,
                name=name,
                subresource="exec",
                view=context.view,
            )

        in_any_pod = may_exec("")
        if in_any_pod.allowed:
            return
        names = new.spec.podNames or [
            pod.metadata.name for pod in operations.selected_pods(context.view, new)
        ]
        if not names or not all(may_exec(name).allowed for name in names):
            # The message names no pod, because the caller may not be allowed to list them.
            message = f"an Operation needs the permission to exec in its pods: {in_any_pod.reason}"
            raise ApiError(Reason.FORBIDDEN, message, operations.RESOURCE, new.metadata.name)

    def validate_status(self, _new: object, _old: object, context: RequestContext) -> list[Cause]:
        errors = FieldErrors()
        if ADMINS not in context.caller.groups:  # Its members can impersonate anyone anyway.
            errors.forbidden("status", "only Holdfast writes the status of an Operation")
        return errors


STRATEGIES = {operations.RESOURCE: OperationStrategy()}


def register(admission: AdmissionRegistry) -> None:
    """Add the strategy of Operations."""
    admission.add_strategies(STRATEGIES)
