"""Tests that a webhook is called with a version of AdmissionReview that it supports.

`env` is the test cluster: a registry (the API server's write path) on a real store and cache.
`put` returns a webhook handler that adds a key to a ConfigMap's data. `attempt` creates an object,
and returns the result or the error.
"""

from __future__ import annotations

import pytest

from tests.control.registry.webhook_configurations import attempt, configure, put
from tests.support.registry import RegistryLab, config_map
from tests.support.webhook_servers import serving


@pytest.mark.parametrize(
    ("supported", "negotiated"), [(["v1beta1", "v1"], "v1"), (["v2", "v1beta1"], "v1beta1")]
)
async def test_webhook_mutates_and_rejects_in_the_negotiated_version(
    env: RegistryLab, supported: list[str], negotiated: str
) -> None:
    handlers = {
        "/put": put("by", "webhook"),
        "/judge": lambda request: {"allowed": request["name"] == "a"},
    }
    async with serving(handlers) as server:
        await configure(env, server, "Mutating", "/put", admissionReviewVersions=supported)
        await configure(env, server, "Validating", "/judge", admissionReviewVersions=supported)
        await attempt(env, config_map("a"))
        assert env.get("configmaps", "a").data.get("by") == "webhook"
        assert "denied the request" in (await attempt(env, config_map("b"))).message
        assert server.versions == {f"admission.k8s.io/{negotiated}"}
