"""The identity of an API caller, which authentication produces and authorization evaluates.

Names follow Kubernetes. A node agent is `system:node:<name>` in the group `system:nodes`, and a
service account is `system:serviceaccount:<namespace>:<name>` in `system:serviceaccounts`.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any

ADMINS = "system:masters"
AUTHENTICATED = "system:authenticated"
ANONYMOUS, UNAUTHENTICATED = "system:anonymous", "system:unauthenticated"
NODES = "system:nodes"
NODE_PREFIX = "system:node:"
GATEWAYS = "system:gateways"
GATEWAY_PREFIX = "system:gateway:"
ACCOUNTS = "system:serviceaccounts"
ACCOUNT_PREFIX = "system:serviceaccount:"
CONTROLLER_PREFIX = "system:controller:"
MEMBERS = "system:control-nodes"
"""The group of control nodes, which call each other as members of the Raft group."""
MEMBER_PREFIX = "system:control-node:"
FEDERATION_MEMBERS = "holdfast:federation-members"
"""The group of the other clusters of a federation."""
FEDERATION_PREFIX = "holdfast:federation:"


@dataclass(frozen=True, slots=True)
class Identity:
    """An API caller: the equivalent of Kubernetes' UserInfo."""

    name: str
    """The certificate's common name (CN) or the token's subject."""
    groups: tuple[str, ...] = ()
    """For a certificate, its organizations (O)."""
    uid: str = ""
    extra: tuple[tuple[str, tuple[str, ...]], ...] = ()
    """Additional attributes, as pairs of a key and its values."""
    impersonator: str = field(default="", kw_only=True)
    """The name of the caller who impersonates this identity, or "". It grants nothing."""

    @property
    def node(self) -> str:
        """The name of the caller's node, or "" if the caller is not a node."""
        if NODES in self.groups and self.name.startswith(NODE_PREFIX):
            return self.name.removeprefix(NODE_PREFIX)
        return ""

    @property
    def gateway(self) -> str:
        """The name of the node whose gateway is the caller, or "" for any other caller."""
        if GATEWAYS in self.groups and self.name.startswith(GATEWAY_PREFIX):
            return self.name.removeprefix(GATEWAY_PREFIX)
        return ""

    @property
    def is_controller(self) -> bool:
        """Whether the caller is a built-in controller of the control plane."""
        return ADMINS in self.groups and self.name.startswith(CONTROLLER_PREFIX)

    @property
    def is_system_component(self) -> bool:
        """Whether the caller is a built-in controller or a node agent."""
        return bool(self.node) or self.is_controller

    def to_user_info(self) -> dict[str, Any]:
        """Return the identity as the JSON of an authentication.k8s.io/v1 UserInfo."""
        user_info: dict[str, Any] = {"username": self.name}
        if self.uid:
            user_info["uid"] = self.uid
        user_info["groups"] = list(self.groups)
        if self.extra:
            user_info["extra"] = {key: list(values) for key, values in self.extra}
        return user_info


def with_authenticated_group(identity: Identity) -> Identity:
    """Return the identity with the group `system:authenticated` added."""
    return replace(identity, groups=(*identity.groups, AUTHENTICATED))


def for_member(member: int) -> Identity:
    """Return the identity with which the control node with this Raft ID calls its peers."""
    return Identity(f"{MEMBER_PREFIX}{member:x}", (MEMBERS,))


def for_node(node: str) -> Identity:
    """Return the identity of the agents on a node."""
    return Identity(NODE_PREFIX + node, (NODES,))


def for_gateway(node: str) -> Identity:
    """Return the identity of the gateway on a node."""
    return Identity(GATEWAY_PREFIX + node, (GATEWAYS,))


def for_service_account(namespace: str, name: str) -> Identity:
    """Return the identity of a service account."""
    return Identity(f"{ACCOUNT_PREFIX}{namespace}:{name}", (ACCOUNTS, f"{ACCOUNTS}:{namespace}"))


def for_controller(controller: str) -> Identity:
    """Return the identity of a built-in controller: `system:controller:<name>`."""
    return Identity(f"{CONTROLLER_PREFIX}{controller}", (ADMINS,))


def federation_member_name(identity: Identity) -> str:
    """Return the name of the member that the caller is, or "" for any other caller."""
    if FEDERATION_MEMBERS in identity.groups and identity.name.startswith(FEDERATION_PREFIX):
        return identity.name.removeprefix(FEDERATION_PREFIX)
    return ""
