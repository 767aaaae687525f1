"""Kill and query the control nodes of a `holdfast up` cluster, for `bench.failover`."""

from __future__ import annotations

import dataclasses
from typing import Any

import psutil

from bench.cluster import BenchmarkCluster
from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2
from holdfast.api.errors import ApiError, Reason

STATUS_TIMEOUT_S = 5.0
CAUGHT_UP_WITHIN = 200
"""A member counts as caught up when it is at most this many revisions (1 s of writes) behind."""
RETRYABLE_REASONS = {Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.UNKNOWN_OUTCOME, Reason.TIMEOUT}


class ControlNodes:
    """The control nodes and a client for them. Their supervisor restarts them."""

    def __init__(self, cluster: BenchmarkCluster) -> None:
        self._cluster = cluster
        self._endpoint = kubeconfig.load((cluster.kubeconfig,))
        self._client = Client.connect(self._endpoint)

    async def put(self, name: str, value: bytes) -> None:
        """Create a ConfigMap, retrying until it is acknowledged or already exists."""
        message = core_pb2.ConfigMap()
        message.metadata.name, message.metadata.namespace = name, "default"
        message.binaryData["value"] = value
        while True:
            try:
                await self._client.create("configmaps", message)
            except ApiError as error:
                if error.reason in RETRYABLE_REASONS:
                    continue
                if error.reason is not Reason.ALREADY_EXISTS:
                    raise
            return

    async def leader(self) -> str:
        """Wait for a leader and return its name."""
        while True:
            for member in (await self._client.status(STATUS_TIMEOUT_S)).members:
                if member.leader:
                    return str(member.name)

    def kill(self, member: str) -> None:
        """Kill a member with SIGKILL."""
        process = self._process(member)
        assert process, f"{member} is not running"
        process.kill()

    def revive(self, member: str) -> None:
        """Do nothing, because the supervisor restarts the member."""

    async def is_caught_up(self, member: str) -> bool:
        """Return whether a member is running and has caught up with the leader."""
        if self._process(member) is None:
            return False
        try:
            cluster_status = await self._client.status(STATUS_TIMEOUT_S)
            endpoints = next(
                tuple(peer.endpoints) for peer in cluster_status.members if peer.name == member
            )
            endpoint = dataclasses.replace(self._endpoint, addresses=endpoints)
            async with Client.connect(endpoint) as client:
                member_status = await client.status(STATUS_TIMEOUT_S)
        except ApiError:
            return False
        return bool(member_status.revision >= cluster_status.revision - CAUGHT_UP_WITHIN)

    async def names(self) -> set[str]:
        """Return the names of all ConfigMaps."""
        listing = await self._client.list("configmaps", "default")
        return {config_map.metadata.name for config_map in listing.objects}

    async def close(self) -> None:
        """Close the connections."""
        await self._client.close()

    def _process(self, member: str) -> psutil.Process | None:
        for process in psutil.process_iter(["cmdline"]):
            words: list[Any] = process.info["cmdline"] or []
            in_cluster = any(str(self._cluster.data_dir) in word for word in words)
            if in_cluster and "holdfast.control" in words and _has_member_name(words, member):
                return process
        return None


def _has_member_name(words: list[str], member: str) -> bool:
    return "--name" in words and words[words.index("--name") + 1] == member
