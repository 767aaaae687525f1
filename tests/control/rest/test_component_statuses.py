"""Tests for `kubectl get componentstatuses`."""

from __future__ import annotations

from pathlib import Path

from tests.kubernetes.rest.harness import gateway, over_http

URL = "/api/v1/componentstatuses"


async def test_components_are_listed_selected_and_read(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, _), over_http(rest) as client:
        for query, names in (
            ("", ["controller-manager", "etcd-0", "scheduler"]),
            ("?fieldSelector=metadata.name=scheduler", ["scheduler"]),
            ("?labelSelector=tier", []),
        ):
            async with client.get(URL + query) as response:
                items = (await response.json())["items"]
                assert "deprecated" in response.headers["Warning"]
            assert [item["metadata"]["name"] for item in items] == names
        table = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
        async with client.get(f"{URL}/etcd-0", headers=table) as response:
            assert (await response.json())["rows"][0]["cells"] == ["etcd-0", "Healthy", "ok", ""]


async def test_other_requests_are_rejected(tmp_path: Path) -> None:
    async with gateway(tmp_path / "data") as (rest, _), over_http(rest) as client:
        for method, path, headers, status in (
            ("GET", "/other", {}, 404),
            ("GET", "/scheduler/status", {}, 404),
            ("GET", "?watch=true", {}, 405),
            ("DELETE", "/scheduler", {}, 405),
            ("GET", "", {"Authorization": "Bearer jane"}, 403),
        ):
            async with client.request(method, URL + path, headers=headers) as response:
                assert response.status == status, (method, path)
