"""Test membership through partitions, takeovers, removals and restores, with hollow clusters."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path
from random import Random

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.federation import federation
from holdfast.api.federation.v1.federation_pb2 import FederationMember
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation.federation_tokens import MemberTokenSource, signing_key
from holdfast.control.features.federation.links import endpoint_of
from tests.cli.federated import federated_clusters, range_flags
from tests.support.hollow_cluster import HollowCluster, hollow_cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

WAIT_S = 120


def _field(observer: HollowCluster, member: str, path: str) -> str:
    get = ("get", "federationmember", member, "--ignore-not-found")
    return observer.run(*get, "-o", f"jsonpath={{{path}}}")


def _wait_for_field(observer: HollowCluster, member: str, path: str, value: str) -> None:
    until(lambda: _field(observer, member, path) == value, f"{member}{path}={value}", WAIT_S)


def _wait_until_outside(former_member: HollowCluster) -> None:
    until(lambda: not former_member.run("federation", "list"), "the cluster to leave", WAIT_S)


def test_takeover_during_a_partition_then_removal_and_leaving(tmp_path: Path) -> None:
    with federated_clusters(tmp_path, "eu", "us", "asia", grace_period_s=5) as clusters:
        eu, us, asia = clusters["eu"], clusters["us"], clusters["asia"]
        asia.run("create", "deployment", "web", "--image=web")
        for relay in clusters.relays.values():
            relay.cut()
        clusters.wait_for_state("us", "eu", "Silent")
        assert "federation takeover" in us.attempt("why", "federationmember", "eu").out
        assert "federationmember/eu: cannot reach the control node" in us.attempt("why", "-A").out
        assert "cluster eu: " in us.attempt("check").out
        us.run("federation", "takeover")
        asia.run("federation", "takeover")
        clusters.heal()
        for name, member in clusters.clusters.items():
            _wait_for_field(member, name, ".spec.membership.coordinator", "us")

        us.run("federation", "remove", "asia")
        _wait_until_outside(asia)
        _wait_for_field(eu, "asia", ".metadata.name", "")
        asia.run("get", "deployment", "web")
        token = us.run("federation", "token", "--may-not-coordinate")
        asia.run("federation", "join", *clusters.flags("asia"), stdin=token)
        clusters.wait_for_state("asia", "eu", "Reachable")
        assert "may not coordinate" in asia.refused("federation", "takeover")

        eu.run("federation", "leave")
        _wait_until_outside(eu)
        assert _field(us, "eu", ".metadata.name") == ""
        assert "not valid" in eu.refused("federation", "join", "eu", stdin=token)


def test_a_member_only_reads_and_loses_its_watches_when_it_is_removed(tmp_path: Path) -> None:
    async def call_as_us(eu: HollowCluster) -> None:
        async with Client.connect(kubeconfig.load((eu.kubeconfig,))) as admin:
            local: FederationMember = await admin.get(federation.RESOURCE, "eu")
            source = MemberTokenSource(
                signing_key(open_ca(tmp_path / "us" / "control", time.time, Random())),
                time.time,
                federation_id=local.spec.membership.federationID,
                name="us",
                cluster_id=(await admin.get(federation.RESOURCE, "us")).spec.clusterID,
                audience="eu",
            )
            async with Client.connect(endpoint_of(local)) as connection:
                peer = connection.acting_as(source.authorization)
                with pytest.raises(ApiError, match='"holdfast:federation:us" cannot list'):
                    await peer.list("secrets")
                with pytest.raises(ApiError, match="cannot delete"):
                    await peer.delete(federation.RESOURCE, "eu")
                watch = peer.watch(federation.RESOURCE)
                await anext(watch)
                await admin.delete(federation.RESOURCE, "us")
                with pytest.raises(ApiError) as ended:
                    await asyncio.wait_for(_drain(watch), WAIT_S)
                assert ended.value.reason is Reason.UNAUTHORIZED

    with federated_clusters(tmp_path, "eu", "us") as clusters:
        asyncio.run(call_as_us(clusters["eu"]))


async def _drain(watch: AsyncIterator[object]) -> None:
    async for _ in watch:
        pass


def test_a_coordinator_restored_elsewhere_from_an_old_backup_keeps_all_members(
    tmp_path: Path,
) -> None:
    for name in ("eu", "us", "asia"):
        (tmp_path / name).mkdir()
    backup, restored_dir = str(tmp_path / "eu.backup"), tmp_path / "restored"
    with contextlib.ExitStack() as stack:
        us = stack.enter_context(hollow_cluster(tmp_path / "us", *range_flags(1)))
        with hollow_cluster(tmp_path / "eu", *range_flags(0)) as eu:
            eu.run("federation", "init", "eu", "--grace-period=5")
            token = eu.run("federation", "token", "--uses=2")
            us.run("federation", "join", "us", stdin=token)
            eu.run("backup", "save", backup)
            (tmp_path / "twin").mkdir()
            with hollow_cluster(tmp_path / "twin", *range_flags(1)) as twin:
                refusal = twin.refused("federation", "join", "twin", stdin=token)
            assert 'overlaps the pod range 10.101.0.0/16 of "us"' in refusal
            asia = stack.enter_context(hollow_cluster(tmp_path / "asia", *range_flags(2)))
            asia.run("federation", "join", "asia", stdin=token)
            _wait_for_field(us, "asia", ".metadata.name", "asia")
        with eu.process("backup", "restore", backup, "--data-dir", str(restored_dir)) as restore:
            _, errors = restore.communicate()
        assert restore.returncode == 0, errors
        restored = stack.enter_context(hollow_cluster(restored_dir, *range_flags(0)))
        _wait_for_field(restored, "asia", ".status.conditions[0].status", "True")
        _wait_for_field(restored, "eu", ".status.conditions[0].message", "")
        restored.run("federation", "label", "asia", "tier=gold")
        for member in (us, asia):
            _wait_for_field(member, "eu", ".spec.endpoints[0]", f"127.0.0.1:{restored.port + 1}")
            _wait_for_field(member, "asia", ".metadata.labels.tier", "gold")
