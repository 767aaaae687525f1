"""Test `delete` on many objects.

An object that a cascading deletion has already removed is not an error, and waiting for the
deletions takes one watch per kind.

The fixtures come from tests/cli/conftest.py. `local_cluster` is the shared test cluster, with a
namespace for this module. `web` is the shared test cluster with the Deployment "web" rolled out.
`files` is an empty working directory. A cluster's `refused` runs a command that must fail, and
returns the error message.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from holdfast.api import kinds, kubeconfig
from holdfast.api.bulk import deletions
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.deletions import BulkDeleteOptions, DeleteTarget
from holdfast.api.client import Client, Event
from tests.cli import objects
from tests.support.hollow_cluster import HollowCluster

CONFIG_MAP_COUNT = 150


def test_a_namespace_and_its_contents_in_one_file(
    local_cluster: HollowCluster, files: Path
) -> None:
    config_maps = [
        objects.config(f"c{n}").replace("\ndata", "\n  namespace: whole\ndata")
        for n in range(CONFIG_MAP_COUNT)
    ]
    namespace = "apiVersion: v1\nkind: Namespace\nmetadata: {name: whole}\n"
    (files / "whole.yaml").write_text("---\n".join([namespace, *config_maps]))
    local_cluster.run("apply", "-f", "whole.yaml")
    out = local_cluster.run("delete", "-f", "whole.yaml")
    assert len(out.splitlines()) == CONFIG_MAP_COUNT + 1
    assert "not found" in local_cluster.refused("delete", "namespace/whole")
    assert local_cluster.run("delete", "-f", "whole.yaml", "--ignore-not-found") == ""


def test_owners_and_dependents_together(web: HollowCluster) -> None:
    resources = "deployments,replicasets,pods,services,endpointslices"
    text = web.run("get", resources, "-o", "yaml")
    web.run("delete", "-f", "-", stdin=text)
    assert "web" not in web.run("get", resources, "-o", "name")


def test_missing_objects_are_reported(local_cluster: HollowCluster) -> None:
    local_cluster.run("create", "-f", "-", stdin=objects.config("there"))
    result = local_cluster.attempt("delete", "cm", "there", "never")
    assert (result.code, result.out) == (1, "configmap/there deleted\n")
    assert 'configmaps "never" not found' in result.err


class WatchCountingClient(Client):
    """A client that counts the watches that it opens."""

    watches = 0

    async def watch(self, *arguments: Any, **keyword_arguments: Any) -> AsyncIterator[list[Event]]:
        self.watches += 1
        async for batch in super().watch(*arguments, **keyword_arguments):
            yield batch


def test_waiting_for_deletions_uses_one_watch_per_kind(local_cluster: HollowCluster) -> None:
    names = [f"gone-{number}" for number in range(20)]
    local_cluster.run("apply", "-f", "-", stdin="---\n".join(map(objects.pod, names)))
    asyncio.run(_delete_pods(local_cluster, names))
    assert "gone" not in local_cluster.run("get", "pods", "-o", "name")


async def _delete_pods(cluster: HollowCluster, names: list[str]) -> None:
    pods = kinds.by_resource("pods")
    targets = [DeleteTarget(pods, cluster.namespace, name) for name in names]
    deleted: list[BulkKey] = []
    async with WatchCountingClient.connect(kubeconfig.load((cluster.kubeconfig,), None)) as client:
        outcomes = [
            deletion
            async for deletion in deletions.delete(client, targets, BulkDeleteOptions(grace_s=1))
        ]
        pending = {target.key: outcome.revision for target, outcome in outcomes}
        await deletions.wait_until_deleted(client, pending, deleted.append)
        assert client.watches == 1
    assert sorted(deleted) == sorted(pending)
