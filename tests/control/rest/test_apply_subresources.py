"""Tests for server-side apply on the pod subresources `resize` and `ephemeralcontainers`."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.kubernetes.rest import exchanges
from tests.kubernetes.rest.harness import answer_of, gateway
from tests.support.registry import pod


async def test_only_the_subresources_fields_are_written_and_owned(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (server, cluster):

        async def apply(subresource: str, force: bool, **spec: Any) -> Any:
            tree = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec}
            path = f"/api/v1/namespaces/default/pods/p/{subresource}?fieldManager=me&force={force}"
            line = f"PATCH {path} @apply {json.dumps(tree)}"
            return json.loads((await answer_of(server, exchanges.request(line, {}))).body)

        small = pod("p")
        small.spec.containers[0].resources.requests["cpu"].string = "1"
        await cluster.create("pods", small)
        main = {"name": "main", "image": "other", "resources": {"requests": {"cpu": "2"}}}
        # Without force, the apply is rejected because it would change the CPU request.
        assert (
            "resources.requests.cpu" in (await apply("resize", False, containers=[main]))["message"]
        )
        for _ in range(2):
            applied = await apply("resize", True, containers=[main])
            (container,) = applied["spec"]["containers"]
            assert (container["image"], container["resources"]) == ("busybox:1", main["resources"])
            assert "f:image" not in str(applied["metadata"]["managedFields"][0])
        debug = [{"name": "debug", "image": "busybox:1"}]
        applied = await apply("ephemeralcontainers", False, ephemeralContainers=debug)
        assert applied["spec"]["ephemeralContainers"][0]["name"] == "debug"
