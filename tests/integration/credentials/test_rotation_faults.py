"""Rotations with killed leaders, API workers, a stopped agent, etcd and a federation."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import time
from dataclasses import replace
from http.client import HTTPSConnection
from ipaddress import ip_network
from pathlib import Path
from random import Random

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.core.v1.core_pb2 import Secret
from holdfast.api.errors import ApiError
from holdfast.api.features.federation import federation
from holdfast.api.rpc.v1 import federation_pb2, federation_pb2_grpc
from holdfast.api.transport import tls_contexts
from holdfast.control.access.ca import open_ca
from holdfast.control.features.federation import federation_tokens
from holdfast.control.registry import AddressRanges
from tests.features.rotation.clusters import (
    admin,
    join_target,
    new_config,
    reaches,
    rotate,
    running,
)
from tests.integration.versions import builds
from tests.integration.versions.builds import CURRENT
from tests.integration.versions.cluster import cluster
from tests.support.async_waiting import until as eventually
from tests.support.etcd_servers import EtcdServers
from tests.support.ports import free_port
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]
SECRET = Secret(metadata={"name": "kept", "namespace": "default"}, data={"a": b"b"})


def test_it_outlasts_leaders_and_waits_for_every_machine(tmp_path: Path) -> None:
    older = builds.released(tmp_path)
    with cluster() as lab:

        def waits_for(text: str) -> None:
            until(lambda: text in lab.holdfast("cluster", "certificates"), text, 120, 2)

        def kill_leader() -> str:
            rows = map(str.split, lab.holdfast("cluster", "status").splitlines())
            lab.members[name := next(row[0] for row in rows if "leader" in row)].kill()
            return name

        lab.member(CURRENT)
        lab.member(CURRENT)
        agent = lab.agent(older)
        lab.holdfast("create", "secret", "generic", "kept", "--from-literal=a=b")
        laptop = shutil.copy(lab.kubeconfig, tmp_path / "laptop")
        old_ca = kubeconfig.load((laptop,)).ca_pem
        agent.stop()
        lab.holdfast("cluster", "rotate-ca", "--no-wait", "--overlap=1h")
        waits_for("old0-0 (down)")
        lab.member(CURRENT)  # It joins in the middle.
        lab.holdfast("member", "wait")
        killed = kill_leader()
        waits_for(f"have not confirmed the change: {killed}")
        lab.members[killed].start(CURRENT)
        agent.start(older, "node")
        waits_for("Overlapping")
        lab.members[kill_leader()].start(CURRENT)

        assert "Completed" in lab.holdfast(
            "cluster", "rotate-ca", "--overlap=20s", f"--kubeconfig={laptop}"
        )
        assert old_ca not in kubeconfig.load((laptop,)).ca_pem
        lab.end()
        for member in lab.members.values():
            member.start(CURRENT)
        agent.start(CURRENT, "node")
        assert "a: Yg==" in lab.holdfast(
            "get", "secret", "kept", "-oyaml", f"--kubeconfig={laptop}"
        )
        assert "Completed" in lab.holdfast("cluster", "rotate-token-key", "--overlap=0s")


@pytest.mark.parametrize("store", ["raft", "etcd"])
async def test_a_control_node_joins_between_two_rotations(tmp_path: Path, store: str) -> None:
    async with contextlib.AsyncExitStack() as stack:
        url = ""
        if store == "etcd":
            stack.callback((servers := EtcdServers(tmp_path / "etcd")).stop)
            servers.start()
            url = f"etcd://{servers.hosts}"
        await stack.enter_async_context(running(first := new_config(tmp_path / "a", store=url)))
        async with Client.connect(admin(first)) as client:
            await client.create("secrets", SECRET)
        await rotate(admin(first), "ca")
        await reaches(first, "ca", "Completed")
        target = await join_target(first, control=True)
        async with running(second := new_config(tmp_path / "b", store=url, name="b", join=target)):
            await rotate(admin(first), "ca")
            await reaches(first, "ca", "Completed")
        async with running(second) as node:
            assert node.cache.get("secrets", "default", "kept").message.data == SECRET.data
            assert admin(second).ca_pem == admin(first).ca_pem


async def test_api_workers_follow(tmp_path: Path) -> None:
    config = replace(new_config(tmp_path), rest_port=free_port(), api_workers=1)

    def get(endpoint: Endpoint) -> None:
        tls = tls_contexts.client_context(
            admin(config).ca_pem, endpoint.certificate_pem, endpoint.key_pem
        )
        tls.set_alpn_protocols([tls_contexts.HTTP_1])
        with contextlib.closing(HTTPSConnection("127.0.0.1", config.rest, context=tls)) as client:
            client.request("GET", "/api/v1/namespaces")
            assert client.getresponse().status == 200

    async with running(config) as node:

        async def has_worker() -> bool:
            families = {family.name: family for family in node._workers.metric_families()}
            return bool(families["holdfast_api_workers_ready"].samples[0].value)

        await eventually(has_worker, "the worker", 120)
        await asyncio.to_thread(get, old := admin(config))
        await rotate(old, "ca")
        await reaches(config, "ca", "Completed")
        await asyncio.to_thread(get, admin(config))
        with pytest.raises(OSError):
            await asyncio.to_thread(get, old)


async def test_a_federation_follows_its_members_and_forgets_their_old_keys(tmp_path: Path) -> None:
    ranges = AddressRanges(ip_network("10.50.0.0/16"), ip_network("10.51.0.0/16"), dns_ip="")
    configs = {"eu": new_config(tmp_path / "eu"), "us": new_config(tmp_path / "us", ranges=ranges)}
    async with running(configs["eu"]) as eu, running(configs["us"]) as us:
        async with (
            Client.connect(admin(eu.config)) as first,
            Client.connect(admin(us.config)) as second,
        ):
            coordinator = federation_pb2_grpc.FederationStub(first.channel)
            await coordinator.Init(federation_pb2.FederationInitRequest(cluster={"name": "eu"}))
            token = await coordinator.CreateToken(federation_pb2.FederationTokenRequest())
            request = federation_pb2.FederationJoinRequest(
                target=token.target, cluster={"name": "us"}
            )
            await federation_pb2_grpc.FederationStub(second.channel).Join(request)
        membership = eu.cache.get(federation.RESOURCE, "", "eu").message.spec.membership

        def identify_us(key: object) -> None:
            source = federation_tokens.MemberTokenSource(
                key,
                time.time,
                federation_id=membership.federationID,
                name="us",
                cluster_id=us.engine.status().cluster_id,
                audience="eu",
            )
            verifier = federation_tokens.MemberTokenVerifier(eu.cache, time.time)
            verifier.identify(source.authorization().removeprefix("Bearer "))

        def current_key() -> object:
            return federation_tokens.signing_key(open_ca(us.config.data_dir, time.time, Random(1)))

        identify_us(old_key := current_key())
        for config in configs.values():
            await rotate(admin(config), "ca")
        await asyncio.gather(*(reaches(config, "ca", "Completed") for config in configs.values()))
        identify_us(current_key())
        with pytest.raises(ApiError):
            identify_us(old_key)
