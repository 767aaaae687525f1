"""Test when projected service account tokens are refreshed, and what happens if none is issued."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.objects.storage import tokens
from holdfast.api.tls import jwt, keys, token_lifetimes
from holdfast.node.object_cache import NodeObjectCache
from holdfast.node.volumemanager import mounter
from holdfast.node.volumes import atomic_writer, service_accounts
from holdfast.node.volumes.files import VolumeError, VolumeFile

T0 = 1_700_000_000


class TokenIssuingCache(NodeObjectCache):
    """An object cache that issues tokens on a manual clock, or fails with the error `rejection`.

    `asked` records the (account, namespace, spec) of each token that it has issued.
    """

    def __init__(self, rejection: ApiError | None = None) -> None:
        super().__init__(lambda: 0.0)
        self.ca_pem = b"certificate"
        self.now = T0
        self.error = rejection
        self.asked: list[Any] = []
        self._signer = jwt.TokenSigner(keys.new())

    async def token(self, account: str, namespace: str, spec: Any) -> bytes:
        if self.error is not None:
            raise self.error
        self.asked.append((account, namespace, spec))
        claims = {"iat": self.now, "exp": self.now + spec.expirationSeconds}
        return self._signer.sign({**claims, "nth": len(self.asked)}).encode()

    async def refresh(self, pod: core.Pod, volume: Path, lifetime_s: int = 1000) -> bytes:
        """Refresh the volume at the current time and return its token."""
        token_key = (volume, "deep/token")
        text = await service_accounts.get_token(
            pod, "vault", lifetime_s, token_key, self, lambda: float(self.now)
        )
        atomic_writer.write(volume, {"deep/token": VolumeFile(text, 0o644)}, f"v{self.now}")
        return text


def web() -> core.Pod:
    pod = core.Pod()
    pod.metadata.name, pod.metadata.namespace, pod.metadata.uid = "web", "shop", "u"
    pod.spec.serviceAccountName = "till"
    return pod


async def test_token_is_replaced_after_80_percent_of_its_lifetime(tmp_path: Path) -> None:
    cluster, pod = TokenIssuingCache(), web()
    first = await cluster.refresh(pod, tmp_path)
    cluster.now += 799
    assert await cluster.refresh(pod, tmp_path) == first
    cluster.now += 1
    second = await cluster.refresh(pod, tmp_path)
    assert second != first
    account, namespace, spec = cluster.asked[1]
    assert (account, namespace, list(spec.audiences)) == ("till", "shop", ["vault"])
    bound = spec.boundObjectRef
    assert (bound.kind, bound.name, bound.uID) == ("Pod", "web", "u")
    cluster.error = ApiError(Reason.UNAVAILABLE, "cannot reach the control node")
    cluster.now += 999
    assert await cluster.refresh(pod, tmp_path) == second  # Kept until it expires.
    cluster.now += 1
    with pytest.raises(ApiError, match="cannot reach"):
        await cluster.refresh(pod, tmp_path)


async def test_long_lived_token_is_replaced_daily(tmp_path: Path) -> None:
    cluster = TokenIssuingCache()
    first = await cluster.refresh(web(), tmp_path, 1 << 30)
    cluster.now += 24 * 3600
    assert await cluster.refresh(web(), tmp_path, 1 << 30) != first


async def test_malformed_token_is_replaced(tmp_path: Path) -> None:
    """This includes content that a privileged container wrote to the volume."""
    for text in (b"", b"x", b"a.b.c", b"\xff.\xff", b"e30.e30.e30"):
        atomic_writer.write(tmp_path, {"deep/token": VolumeFile(text, 0o644)}, f"bad{len(text)}")
        assert (await TokenIssuingCache().refresh(web(), tmp_path)).count(b".") == 2


async def test_error_names_the_missing_service_account(tmp_path: Path) -> None:
    cluster = TokenIssuingCache(not_found("serviceaccounts", "till"))
    with pytest.raises(VolumeError, match=r'token : service account "till" not found'):
        await mounter.mount(web(), tmp_path / "pod", mounter.VolumeSources(cluster, {}))


async def test_pod_restarts_with_its_old_token_while_the_control_plane_is_down(
    tmp_path: Path,
) -> None:
    cluster, volume = TokenIssuingCache(), service_accounts.directory(tmp_path)
    expired = await cluster.refresh(web(), volume)
    atomic_writer.write(volume, {service_accounts.TOKEN: VolumeFile(expired, 0o644)}, "old")
    cluster.error = ApiError(Reason.UNAVAILABLE, "cannot reach the control node")
    await mounter.mount(web(), tmp_path, mounter.VolumeSources(cluster, {}))
    assert atomic_writer.read(volume, service_accounts.TOKEN) == expired
    with pytest.raises(VolumeError, match="cannot reach"):
        await mounter.mount(web(), tmp_path / "another", mounter.VolumeSources(cluster, {}))


async def test_one_failing_volume_does_not_block_the_others(tmp_path: Path) -> None:
    cluster, pod = TokenIssuingCache(), web()
    pod.spec.volumes.add(name="gone").volumeSource.configMap.localObjectReference.name = "gone"
    sources = pod.spec.volumes.add(name="own").volumeSource.projected.sources
    projection = sources.add().serviceAccountToken
    projection.path, projection.expirationSeconds = "token", 600
    cluster._fetch = _fetch_nothing  # type: ignore[method-assign]
    with pytest.raises(VolumeError, match='configmap "gone" not found'):
        await mounter.refresh(pod, tmp_path, mounter.VolumeSources(cluster, {}))
    assert (tmp_path / "volumes" / "projected" / "own" / "token").read_bytes().count(b".") == 2


async def _fetch_nothing(*_: str) -> None:
    return None


def test_declared_token_volume_follows_the_automount_setting(
    tmp_path: Path,
) -> None:
    pod = web()
    pod.spec.containers.add(name="main")
    tokens.add_token_volume(pod.spec)
    assert mounter.paths(pod, tmp_path) == {tokens.NAME: service_accounts.directory(tmp_path)}
    pod.spec.automountServiceAccountToken = False
    assert mounter.paths(pod, tmp_path)[tokens.NAME] != service_accounts.directory(tmp_path)


async def test_a_token_of_a_key_that_is_being_retired_is_replaced_early(tmp_path: Path) -> None:
    cluster, pod = TokenIssuingCache(), web()
    first = await cluster.refresh(pod, tmp_path)
    cluster.now += 1
    cluster.old_token_key = token_lifetimes.unverified_key_id(first.decode())
    assert await cluster.refresh(pod, tmp_path) != first
