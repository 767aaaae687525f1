"""Which Service ports a BackendTLSPolicy targets, if someone has installed that CRD.

The gateway does not implement these policies. It must not send such a port plain text either, so
the port is not a valid backend.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.features.gateway.gateway import GROUP
from holdfast.control.features.gateway.controllers.gateway_api.objects import SpecError, spec_of

if TYPE_CHECKING:
    from holdfast.control.cache import CacheEntry, CacheUpdate
    from holdfast.control.features.gateway.controllers.gateway_api.dependencies import (
        RecordingView,
        Source,
    )

BACKEND_TLS_POLICIES = f"backendtlspolicies.{GROUP}"


class BackendTlsIndex:
    """The targets of all BackendTLSPolicies."""

    def __init__(self) -> None:
        self._policies: dict[Source, set[str]] = {}  # their names, by target

    def update(self, update: CacheUpdate) -> list[Source]:
        """Apply a change of a policy, and return the targets that it gains or loses."""
        entry = update.entry
        old, new = _targets(update.old), _targets(update.new)
        for target in new - old:
            self._policies.setdefault(target, set()).add(entry.key.name)
        for target in old - new:
            self._policies[target].remove(entry.key.name)
            if not self._policies[target]:
                del self._policies[target]
        return sorted(old ^ new)

    def check(self, view: RecordingView, namespace: str, service: str, port_name: str) -> None:
        """Raise SpecError if a policy targets this port of a Service."""
        for section in ("", port_name):
            target = (BACKEND_TLS_POLICIES, namespace, service, section)
            view.sources.add(target)
            if policies := self._policies.get(target):
                raise SpecError(
                    f'The BackendTLSPolicy "{min(policies)}" targets the Service'
                    f" {namespace}/{service}, but TLS to backends is not supported",
                    "UnsupportedProtocol",
                )


def _targets(policy: CacheEntry | None) -> set[Source]:
    """Return the targeted ports. The port name "" stands for all ports of a Service."""
    if policy is None:
        return set()
    spec = spec_of(policy)
    references = spec.get("targetRefs") or [spec.get("targetRef", {})]  # v1alpha2 has only one
    return {
        (BACKEND_TLS_POLICIES, policy.key.namespace, tree["name"], tree.get("sectionName", ""))
        for tree in references
        if tree.get("kind") == "Service" and not tree.get("group")
    }
