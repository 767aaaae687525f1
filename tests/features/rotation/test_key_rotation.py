"""Rotations and renewals on a real control node."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from pathlib import Path
from random import Random

import pytest

from holdfast.api.authentication.v1.authentication_pb2 import TokenRequestSpec
from holdfast.api.client import Client, Endpoint
from holdfast.api.client.endpoint import token_listener
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.features.rotation import rotations
from holdfast.api.identity import Identity, for_node
from holdfast.api.rbac.v1.rbac_pb2 import RoleBinding
from holdfast.api.rpc.v1 import cluster_pb2, cluster_pb2_grpc, resources_pb2, resources_pb2_grpc
from holdfast.api.rpc.v1 import rotation_pb2 as wire
from holdfast.api.tls import bootstrap, certificates, credentials, keys, tokens
from holdfast.api.tls.assertion import Asserter
from holdfast.api.transport.status import RpcError
from holdfast.control.access.ca import open_ca
from holdfast.control.config import ControlConfig
from holdfast.control.restore import restore
from holdfast.control.store.commands import ANY, Commit, Key, StoreWrite
from holdfast.control.store.encryption.cipher import KEYS, Cipher, derive_root_key, key_number
from holdfast.control.store.engine import FatalStoreError
from holdfast.control.store.replicated.loader import InitialState
from holdfast.node.renewal import CertificateRenewal
from tests.features.rotation.clusters import (
    admin,
    hollow_node,
    inventory,
    join_target,
    new_config,
    reaches,
    rotate,
    running,
)
from tests.support.async_waiting import until

DAY_S = 86400
META = {"name": "app", "namespace": "default"}
SECRET = Key("secrets", "default", "app")


def certified(config: ControlConfig, who: Identity, days_ago: int = 0) -> Endpoint:
    ca = open_ca(config.data_dir, lambda: time.time() - days_ago * DAY_S, Random(1))
    pem = ca.issue_client(who, (key := keys.new()).public_key(), DAY_S)
    return replace(admin(config), certificate_pem=pem, key_pem=keys.to_pem(key))


async def create_api_client_pod(client: Client) -> None:
    """Create the pod "app", whose account has a role, and "plain", whose account has none."""
    await client.create("serviceaccounts", core.ServiceAccount(metadata=META))
    binding = RoleBinding(metadata=META, subjects=[{"kind": "ServiceAccount", **META}])
    binding.roleRef.kind, binding.roleRef.name = "ClusterRole", "view"
    await client.create("rolebindings.rbac.authorization.k8s.io", binding)
    for name, account in (("app", "app"), ("plain", "default")):
        pod = core.Pod(metadata={**META, "name": name})
        pod.spec.nodeName, pod.spec.serviceAccountName = "n-0", account
        pod.spec.containers.add(name="main", image="app")
        await client.create("pods", pod)


async def call_with(config: ControlConfig, header: str) -> None:
    anonymous = Endpoint((token_listener(config.endpoints[0]),), admin(config).ca_pem)
    async with Client.connect(anonymous) as client:
        await client.acting_as(lambda: header).status()


async def test_the_ca_waits_for_its_users_and_leaves_the_old_key_worthless(tmp_path: Path) -> None:
    config = new_config(tmp_path)
    async with (
        running(config) as node,
        hollow_node(node, tmp_path) as node_files,
        Client.connect(old := admin(config)) as old_client,
    ):
        old_ca, target = open_ca(config.data_dir, time.time, Random(1)), await join_target(config)
        await old_client.create("secrets", core.Secret(metadata=META, data={"a": b"b"}))
        await create_api_client_pod(old_client)
        with pytest.raises(ApiError, match="forbidden"):
            await rotate(jane := certified(config, Identity("jane")), "ca")
        watch = resources_pb2_grpc.ResourcesStub(old_client.channel).Watch(
            resources_pb2.WatchRequest(resource="limitranges")
        )

        await rotate(old, "ca")
        waits = await reaches(config, "ca", "Overlapping", "pods", "users")
        assert "default/app" in waits and "jane" in waits and "plain" not in waits
        published = await old_client.get("configmaps", "kube-root-ca.crt", "default")
        assert len(certificates.all_from_pem(published.data["ca.crt"].encode())) == 2
        renewed = await bootstrap.renew(jane)
        ends = {certificates.from_pem(item.certificate_pem).not_after for item in (jane, renewed)}
        assert len(ends) == 1
        with pytest.raises(ApiError, match="cannot renew"):
            await bootstrap.renew(renewed)
        await rotate(old, "ca", "pods")
        await reaches(config, "ca", "Completed")

        new_pem = admin(config).ca_pem
        assert old.ca_pem not in new_pem and credentials.load(node_files).ca_pem == new_pem
        with pytest.raises(ApiError, match="retired"):
            await old_client.status()
        with pytest.raises(RpcError, match="retired"):
            _ = [reply async for reply in watch]
        with pytest.raises(ApiError, match="another cluster"):
            await call_with(
                config, Asserter(old.ca_pem, old.certificate_pem, old.key_pem).header(time.time())
            )
        stale = tokens.parse_target(target)
        with pytest.raises(ApiError, match="not valid"):
            await bootstrap.join(replace(stale, token=replace(stale.token, ca_pem=new_pem)), "late")
        number = str(key_number(node.engine.inner.row(SECRET).value))
        with pytest.raises(FatalStoreError, match="different CA"):
            wrapped = node.engine.row(Key(KEYS, "", number)).value
            Cipher(derive_root_key(old_ca.key), bytes(16)).load_key(number, wrapped)
        await bootstrap.join(tokens.parse_target(await join_target(config)), "new")
    async with running(config), Client.connect(renewed) as client:
        await client.status()


async def test_a_backup_from_the_middle_of_a_rotation_completes_it(tmp_path: Path) -> None:
    config, file = new_config(tmp_path), tmp_path / "backup"
    async with running(config), Client.connect(admin(config)) as client:
        await client.create("secrets", core.Secret(metadata=META, data={"a": b"b"}))
        await client.create("nodes", core.Node(metadata={"name": "off"}))
        await rotate(admin(config), "ca")
        assert "off (down)" in await reaches(config, "ca", "Reissuing", "nodes")
        chunks = cluster_pb2_grpc.ClusterStub(client.channel).Backup(cluster_pb2.BackupRequest())
        file.write_bytes(b"".join([chunk.data async for chunk in chunks]))
    await asyncio.to_thread(restore, file, tmp_path / "copy", InitialState("copy", 7, (7,)))
    async with running(copy := new_config(tmp_path / "copy")) as node:
        await rotate(admin(copy), "ca", "nodes")
        await reaches(copy, "ca", "Completed")
        assert node.cache.get(*SECRET).message.data == {"a": b"b"}


async def test_old_tokens_work_until_their_key_is_retired(tmp_path: Path) -> None:
    config = new_config(tmp_path)
    async with (
        running(config) as node,
        hollow_node(node, tmp_path),
        Client.connect(admin(config)) as client,
    ):
        await create_api_client_pod(client)
        secret = core.Secret(metadata=META, type="kubernetes.io/service-account-token")
        secret.metadata.annotations["kubernetes.io/service-account.name"] = "app"
        await client.create("secrets", secret)

        async def issue() -> str:
            return (await client.account_token("app", "default", TokenRequestSpec())).token

        async def stored() -> str:
            return (await client.get("secrets", "app", "default")).data.get("token", b"").decode()

        old = [await issue(), await until(stored, "a token")]
        await rotate(admin(config), "token-key", overlap_s=3600)
        await reaches(config, "token-key", "Overlapping", "pods", "secrets", "overlap")
        for token in (*old, new := await issue()):
            await call_with(config, f"Bearer {token}")
        await rotate(admin(config), "token-key", "pods", "secrets")
        await reaches(config, "token-key", "Completed")
        for token in (new, await until(stored, "a new token")):
            await call_with(config, f"Bearer {token}")
        for token in old:
            with pytest.raises(ApiError, match="not issued by this cluster"):
                await call_with(config, f"Bearer {token}")


async def test_bad_requests_change_nothing(tmp_path: Path) -> None:
    async with (
        running(config := new_config(tmp_path)),
        Client.connect(admin(config)) as client,
    ):
        for key, skip, overlap_s, message in (
            ("root", (), 0, "key must be"),
            ("ca", ("control-nodes",), 0, "skip can only"),
            ("ca", (), -1, "overlap_s must"),
            ("encryption-key", ("pods",), 0, "do not apply"),
        ):
            with pytest.raises(ApiError, match=message):
                await rotate(admin(config), key, *skip, overlap_s=overlap_s)
        with pytest.raises(ApiError, match="not a control node"):
            await client.unary(rotations.SYNC, wire.SyncAuthorityRequest(), bytes)
        assert not (await inventory(admin(config))).rotations


async def test_an_agent_renews_whichever_clock_has_moved(tmp_path: Path) -> None:
    async with running(config := new_config(tmp_path)) as node:
        # By node: the age of its certificate, and how far its own clock is ahead, in days.
        for name, (age, ahead) in {
            "off": (3, 0),
            "back": (-400, 0),
            "slow": (3, -3),
            "fast": (0, 3),
        }.items():
            value = core.Node(metadata={"name": name}).SerializeToString()
            await node.engine.commit(Commit(b"", [StoreWrite(Key("nodes", "", name), value, ANY)]))
            old = certified(config, for_node(name), age)
            renewal = CertificateRenewal(0.01, lambda days=ahead: time.time() + days * DAY_S)
            new = await renewal.renew_when_due(lambda old=old: old, has_session=lambda: False)
            async with Client.connect(new) as client:
                await client.status()
            with pytest.raises(TimeoutError):  # A wrong clock does not make it renew endlessly.
                await asyncio.wait_for(renewal.renew_when_due(lambda new=new: new), 0.1)
