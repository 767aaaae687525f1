"""Test the WireGuard device with a `wg` that has the limits of Ubuntu's AppArmor profile."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
import uvloop

from holdfast.api.objects.node_network import WIREGUARD_PORT
from holdfast.netproxy.wireguard import device
from holdfast.netproxy.wireguard.links import DevicePeer
from tests.machines.claims import claim
from tests.machines.namespaces import Namespace, command

pytestmark = pytest.mark.integration

CONFINED = """#!/bin/sh
[ -p /dev/stdin ] && [ -p /dev/stdout ] && [ -p /dev/stderr ] || exit 1
[ -S "/run/wireguard/$2.sock" ] && exit 1
exec {wg} "$@"
"""
"""A stand-in for the profile: it accepts only pipes, and cannot reach wireguard-go."""


def test_the_device_is_configured(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    wg, name = shutil.which("wg"), device.name_for(tmp_path)
    (tmp_path / "wg").write_text(CONFINED.format(wg=wg))
    (tmp_path / "wg").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)

    async def configure() -> None:
        keys = [await device.wg("genkey") for _ in range(4)]
        own, near, silent, removed = [await device.wg("pubkey", stdin=key) for key in keys]
        peers = {
            near: DevicePeer(frozenset({"10.244.2.0/24", "fd44:2::/64"}), "[::1]:9", 25),
            silent: DevicePeer(frozenset()),
        }
        await device.create(name)
        try:
            assert not (await device.read(name)).public_key
            await device.set_key(name, keys[0])
            await device.listen(name)
            earlier = DevicePeer(frozenset({"10.244.3.0/24"}))
            await device.change_peers(name, {removed: earlier, silent: earlier})
            await device.change_peers(name, {**peers, removed: None})
            assert await device.read(name) == (own, WIREGUARD_PORT, peers)
            assert await device.read(name) == device.parse_dump(command(wg, "show", name, "dump"))
            for bad in ({"?": None}, {"AAAA": None}, {near: earlier._replace(endpoint="a\nb")}):
                with pytest.raises(OSError, match=r"base64|rejected|line break|wg set failed"):
                    await device.change_peers(name, bad)
        finally:
            await device.remove()

    with claim() as directory:
        host = Namespace(directory.name, "host")
        host.make()
        host.call(lambda: uvloop.run(configure()))
