"""The strategy of Namespaces, which are deleted in two steps so that their contents go first.

A delete sets the phase to Terminating, and nothing can be created inside from then on. The
namespace controller empties the namespace, and then removes "kubernetes" from spec.finalizers
through the "finalize" subresource.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import Any

import holdfast.control.cache.served_kinds as served_kinds
from holdfast.api.errors import ApiError, Cause, CauseReason, Reason, conflict
from holdfast.control.registry.drafts import RequestContext
from holdfast.control.registry.strategies.generic import Strategy

FINALIZER = "kubernetes"
PROTECTED = ("default", "kube-node-lease", "kube-public", "kube-system")
"""The system namespaces, which cannot be deleted."""


class CoreNamespaceStrategy(Strategy):
    """Manages a Namespace's phase and finalizers, and protects the system namespaces."""

    checks_permissions = True  # Plugins must also guard the labels of a terminating namespace.

    def before_create(self, new: Any, _context: RequestContext) -> None:
        new.status.Clear()
        new.status.phase = "Active"
        if FINALIZER not in new.spec.finalizers:
            new.spec.finalizers.append(FINALIZER)

    def before_update(self, new: Any, old: Any) -> None:
        super().before_update(new, old)
        new.spec.finalizers[:] = old.spec.finalizers

    def check_delete(self, old: Any, _context: RequestContext) -> None:
        name = old.metadata.name
        if name in PROTECTED:
            message = f'namespaces "{name}" is forbidden: this namespace may not be deleted'
            raise ApiError(Reason.FORBIDDEN, message, "Namespace", name)

    def blocks_removal(self, new: Any) -> bool:
        return super().blocks_removal(new) or len(new.spec.finalizers) > 0

    def mark_deleted(self, new: Any) -> None:
        new.status.phase = "Terminating"

    def check_removal(self, old: Any, context: RequestContext) -> None:
        name = old.metadata.name
        remaining = "an object that is being created" if context.creating(name) else ""
        for resource in served_kinds.resources(context.view, namespaced=True):
            if context.view.list(resource, name):
                remaining = resource
                break
        if remaining:
            raise conflict("namespaces", name, f"it still contains {remaining}")


def terminating_error(resource: str, namespace: str, name: str) -> ApiError:
    """Return the error for creating an object in a namespace that is being deleted."""
    message = (
        f'{resource} "{name}" is forbidden: unable to create new content in namespace '
        f'"{namespace}" because it is being terminated'
    )
    detail = f'namespace "{namespace}" is being terminated'
    cause = Cause(CauseReason.NAMESPACE_ENDS, "metadata.namespace", detail)
    return ApiError(Reason.FORBIDDEN, message, resource, name, (cause,))


STRATEGIES = {"namespaces": CoreNamespaceStrategy()}
