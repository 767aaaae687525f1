"""Connects the gateway to the node agent."""

from __future__ import annotations

from holdfast.node.extensions import NodeHooks
from holdfast.node.features.gateway.credentials import GatewayCredentialsKeeper


def register(hooks: NodeHooks) -> None:
    """Keep the gateway's credentials."""
    hooks.connected_tasks.append(GatewayCredentialsKeeper)
