"""Configure admission webhooks, and send requests through them."""

from __future__ import annotations

from typing import Any

from holdfast.api import kinds
from holdfast.api.identity import Identity
from holdfast.control.registry import Intent, IntentVerb
from tests.support.objects import decoded
from tests.support.registry import RegistryLab
from tests.support.webhook_servers import Answer, Server, patched

JANE = Identity("jane", ("team-a",))
MAPS = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "operations": ["CREATE", "UPDATE", "DELETE"],
    "resources": ["configmaps"],
}
"""A webhook rule that matches ConfigMaps."""


def ok(_request: Any) -> dict[str, Any]:
    """Allow every request. This is a webhook handler."""
    return {"allowed": True}


def put(key: str, value: str) -> Answer:
    """Return a webhook handler that adds `key` to a ConfigMap's data."""
    return lambda _: patched({"op": "add", "path": f"/data/{key}", "value": value})


async def configure(
    cluster: RegistryLab, server: Server, kind: str, *paths: str, name: str = "hooks", **spec: Any
) -> None:
    """Create a webhook configuration with one webhook per path.

    `kind` is "Validating" or "Mutating". `spec` adds or overrides fields of each webhook.
    """
    webhooks = [
        {
            "name": f"{path.strip('/')}.example.com",
            "clientConfig": server.client(path),
            "rules": [MAPS],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            **spec,
        }
        for path in paths
    ]
    declaration = kinds.by_kind("admissionregistration.k8s.io/v1", f"{kind}WebhookConfiguration")
    tree = {"metadata": {"name": name}, "webhooks": webhooks}
    message = decoded(declaration.message, tree)
    await cluster.create(declaration.resource, message)


async def attempt(
    cluster: RegistryLab, message: Any, caller: Identity = JANE, **options: Any
) -> Any:
    """Create the object as `caller`, and return the result or the error."""
    resource = {"ConfigMap": "configmaps", "Pod": "pods", "Deployment": "deployments.apps"}
    intent = Intent(IntentVerb.CREATE, resource[message.DESCRIPTOR.name], "", "", message)
    return (await cluster.registry.commit([intent], caller, **options))[0]
