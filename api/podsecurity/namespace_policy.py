"""What the pods of one namespace may do: its enforced level, and the ports granted to it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from holdfast.api.podsecurity.levels import PRIVILEGED, PodSecurityLevel, parse_labels

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Namespace
    from holdfast.api.objects import port_grants


class NamespacePolicy(NamedTuple):
    """The default is the policy of a namespace without restrictions."""

    level: PodSecurityLevel = PodSecurityLevel()
    granted_ports: frozenset[port_grants.HostPortKey] = frozenset()

    @classmethod
    def of(cls, namespace: Namespace) -> NamespacePolicy:
        """Return the policy of a namespace."""
        from holdfast.api.objects import port_grants

        modes, _ = parse_labels(namespace.metadata.labels)
        return cls(modes.enforce, port_grants.granted(namespace))

    @property
    def is_confined(self) -> bool:
        """Whether its pods are kept from their nodes."""
        return self.level.name != PRIVILEGED
