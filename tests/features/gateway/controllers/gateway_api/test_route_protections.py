"""Test that a route does not get an annotation which only seems to protect it."""

from __future__ import annotations

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.gateway import gateway as api
from holdfast.api.features.gateway.ingress.protections import IGNORE_ANNOTATION
from holdfast.control.planning.diagnosis.context import DiagnosisContext
from holdfast.control.registry import Intent
from tests.features.gateway.controllers.gateway_api.cluster import GatewayWorld

ROUTE = (api.HTTP_ROUTES, "default", "web")


async def annotate(cluster: GatewayWorld, name: str, value: str) -> None:
    entry = cluster.cache.get(*ROUTE)
    route = entry.copy_message()
    route.metadata.annotations[name] = value
    (result,) = await cluster.registry.commit([Intent.update_of(entry, route)], cluster.writer)
    if isinstance(result, ApiError):
        raise result


def reasons(cluster: GatewayWorld) -> list[str]:
    context = DiagnosisContext(cluster.cache, cluster.now)
    return [p.reason for p in context.rules.examine(context, cluster.cache.get(*ROUTE)).lasting()]


@pytest.mark.parametrize(
    "name", ["konghq.com/plugins", "nginx.ingress.kubernetes.io/whitelist-source-range"]
)
async def test_it_is_rejected_unless_another_controller_may_read_it(
    cluster: GatewayWorld, name: str
) -> None:
    await cluster.gateway()
    await cluster.route("web")
    with pytest.raises(ApiError, match="without that protection"):
        await annotate(cluster, name, "10.0.0.0/8")

    await cluster.put(api.GATEWAY_CLASSES, "/other", {"controllerName": "example.com/other"})
    await annotate(cluster, name, "10.0.0.0/8")
    await cluster.remove(api.GATEWAY_CLASSES, "/other")
    await annotate(cluster, "example.com/note", "a route that has it can still be changed")
    await cluster.idle()
    assert "ServedUnprotected" in reasons(cluster)
    await annotate(cluster, IGNORE_ANNOTATION, name)
    assert "ServedUnprotected" not in reasons(cluster)
