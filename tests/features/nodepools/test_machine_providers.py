"""Tests of the providers as real child processes, and of the script that a new machine runs."""

from __future__ import annotations

import fcntl
import json
import subprocess
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from aiohttp import test_utils

from holdfast.api.features.nodepools.pools import POOLS
from holdfast.api.nodepools.v1.nodepools_pb2 import NodeBootstrap
from holdfast.control.features.nodepools import user_data
from holdfast.control.features.nodepools.providers import MachineProviderError, ProcessProvider
from tests.features.nodepools.hetzner_server import TOKEN, HetznerApi
from tests.features.nodepools.simulation import pool_manifest
from tests.support.refusing_proxy import AUTHORIZATION, refusing_proxy
from tests.support.world import World

COMMAND = {"name": "cloud", "parameters": {"size": "a b"}}


def install(path: Path, script: str, mode: int = 0o700) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(mode)


async def provider(directory: Path, **spec: Any) -> Any:
    """Return the function that calls a new pool's provider."""
    world, metadata = await World().boot(), {"name": "cloud", "namespace": "kube-system"}
    await world.create("secrets", {"metadata": metadata, "stringData": {"token": f"{TOKEN}\n"}})
    pool = await world.create(POOLS, pool_manifest(provider={"secretName": "cloud", **spec}))
    return partial(ProcessProvider(world.cache, directory, directory / "homes").call, pool)


async def test_a_command_gets_its_secrets_only_on_standard_input(tmp_path: Path) -> None:
    install(tmp_path / "cloud", 'cat >"$*"; env >>environment; echo a-1; echo a-2')
    call, home = await provider(tmp_path, command=COMMAND), tmp_path / "homes/cloud"
    await call("create", "a-1", "the script")
    request = json.loads((home / "create").read_text())
    assert (request["name"], request["userData"]) == ("a-1", "the script")
    assert (request["parameters"], request["secret"]) == ({"size": "a b"}, {"token": f"{TOKEN}\n"})
    assert await call("list") == {"a-1", "a-2"}
    assert TOKEN not in (home / "environment").read_text()


@pytest.mark.parametrize(
    ("script", "mode", "error"),
    [
        (f"echo no {TOKEN} hf1.a.b >&2; exit 1", 0o700, r"failed: no \[redacted] \[redacted]$"),
        ("exit 3", 0o700, "status 3"),
        ("echo '{}'", 0o700, "only the names"),
        ("seq 300000", 0o700, "only the names"),
        ("", 0o600, "Permission denied"),
        ("", 0o777, "writable only by root"),
    ],
)
async def test_a_commands_failure_is_explained(
    tmp_path: Path, script: str, mode: int, error: str
) -> None:
    install(tmp_path / "cloud", script, mode)
    call = await provider(tmp_path, command=COMMAND)
    with pytest.raises(MachineProviderError, match=error):
        await call("list")


async def test_a_command_that_hangs_is_ended_with_its_children(tmp_path: Path) -> None:
    install(tmp_path / "cloud", f"flock {tmp_path}/lock sleep 600 & wait")
    call = await provider(tmp_path, command=COMMAND, timeoutSeconds=1)
    with pytest.raises(MachineProviderError, match="did not end within 1 s"):
        await call("list")
    with (tmp_path / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)


@pytest.fixture
async def hetzner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: Any
) -> AsyncIterator[Any]:
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    api, spec = HetznerApi(), {"serverType": "cx33", "location": "fsn1", "networks": [7]}
    spec |= getattr(request, "param", {})
    async with test_utils.TestServer(api.application) as server:
        yield (
            api,
            await provider(tmp_path, hetzner=spec | {"endpoint": str(server.make_url("/v1"))}),
        )


async def test_hetzner_touches_only_the_pools_servers(hetzner: Any) -> None:
    api, call = hetzner
    await call("create", "a-0", "the script")
    (body,) = api.servers.values()
    assert (body["image"], body["networks"], body["user_data"]) == ("debian-13", [7], "the script")
    stranger = api.add(name="stranger", labels={})
    for number in range(1, 60):
        api.add(name=f"a-{number}", labels=body["labels"])
    for name in ("a-0", "stranger"):
        await call("delete", name)
    assert await call("list") == {f"a-{number}" for number in range(1, 60)}
    assert stranger in api.servers


async def test_hetzner_survives_a_lost_answer_and_reports_a_quota(hetzner: Any) -> None:
    api, call = hetzner
    api.loses_answer, api.servers_max = True, 1
    await call("create", "a-1", "the script")
    with pytest.raises(MachineProviderError, match=r"limit reached \(resource_limit_exceeded\)"):
        await call("create", "a-2", "the script")
    assert [body["name"] for body in api.servers.values()] == ["a-1"]


@pytest.mark.parametrize("faults", [{"actions": 503}, {"actions": 0}, {"servers": 0}])
async def test_hetzner_keeps_a_server_after_a_failed_request(hetzner: Any, faults: Any) -> None:
    api, call = hetzner
    api.faults |= faults
    await call("create", "a-1", "the script")
    assert len(api.servers) == 1 and not api.faults


@pytest.mark.parametrize("faults", [{}, {"servers": 503}])
async def test_hetzner_reports_a_server_that_does_not_start(hetzner: Any, faults: Any) -> None:
    api, call = hetzner
    api.fails_to_start, api.faults = True, dict(faults)
    with pytest.raises(MachineProviderError, match="no power"):
        await call("create", "a-1", "the script")


@pytest.mark.parametrize("hetzner", [{"placementGroup": 5, "publicIPv4": False}], indirect=True)
async def test_hetzner_spreads_servers_without_a_public_address(hetzner: Any) -> None:
    api, call = hetzner
    await call("create", "a-1", "the script")
    (body,) = api.servers.values()
    assert body["placement_group"] == 5
    assert body["public_net"] == {"enable_ipv4": False, "enable_ipv6": True}


async def test_providers_use_the_proxy_and_hide_its_password(
    hetzner: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install(tmp_path / "cloud", 'echo "$https_proxy $HTTP_PROXY"; exit 1')
    command = await provider(tmp_path, command=COMMAND)
    async with refusing_proxy(monkeypatch) as heads:
        with pytest.raises(MachineProviderError, match=r"( http://\[redacted]@\S+){2}$"):
            await command("list")
        with pytest.raises(MachineProviderError, match=r": \[redacted] is wrong \(407\)"):
            await hetzner[1]("list")
    assert AUTHORIZATION in heads[0]


def boot(directory: Path, script: str) -> list[str]:
    """Run user data with the programs of a directory, and return the lines that it prints."""
    install(directory / "holdfast", "echo joined")
    install(directory / "sleep", "")
    environment = {"PATH": f"{directory}:/usr/bin:/bin", "TMPDIR": str(directory)}
    run = partial(subprocess.run, cwd=directory, env=environment, text=True, stdout=subprocess.PIPE)
    return run(["sh"], input=script).stdout.splitlines()


@pytest.mark.parametrize(
    ("script", "output"),
    [
        ("#!/bin/bash\nset -o pipefail\ncat; a=(x 'y'); echo ${a[1]}", ["y", "joined"]),
        ("#! /usr/bin/env -S bash -e \necho {1..2}; false; echo on", ["1 2"]),
        ("#!/bin/sh\nfalse; echo on", []),
        ("false; echo on", []),
    ],
)
def test_a_script_runs_in_its_interpreter(tmp_path: Path, script: str, output: list[str]) -> None:
    data = user_data.render(NodeBootstrap(script=script), "a-1", "token", ["first"])
    assert boot(tmp_path, data) == output
    assert not list(tmp_path.glob("tmp.*"))


@pytest.mark.parametrize(("interface", "output"), [("enp7s0", ["joined"]), ("docker0", [])])
def test_a_new_machine_waits_for_its_private_network(
    tmp_path: Path, interface: str, output: list[str]
) -> None:
    late = f"[ -e asked ] && echo '3: {interface}    inet 10.0.0.3/32 scope global'; touch asked"
    install(tmp_path / "ip", f"echo '2: eth0    inet 203.0.113.10/32 scope global'; {late}")
    data = user_data.render(NodeBootstrap(), "a-1", "token", ["first"], private_networks=1)
    assert boot(tmp_path, data) == output


def test_a_new_machine_removes_no_package_and_installs_no_kernel(tmp_path: Path) -> None:
    install(tmp_path / "apt-get", 'echo "$*"; case $* in *haproxy) exit 100; esac')
    bootstrap = NodeBootstrap(packageURL="http://127.0.0.1/a.deb")
    data = user_data.render(bootstrap, "a-1", "token", ["first"])
    _, *installs, last = boot(tmp_path, data.replace("/usr/lib/apt/apt-helper", "true"))
    assert all("--no-install-recommends --no-remove" in line for line in installs)
    packages = [Path(line.split()[-1]).name for line in installs]
    assert (packages, last) == (["holdfast.deb", "haproxy", "nftables"], "joined")


def test_a_new_machine_tries_each_control_node(tmp_path: Path) -> None:
    install(tmp_path / "holdfast", 'grep @second && printf "%s\\n" "$@"')
    bootstrap = NodeBootstrap(script="cat; echo 'ready'", settings={"a": "it's $HOME"})
    script = user_data.render(bootstrap, "a-1", "token", ["first", "second"])
    path = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    output = subprocess.check_output(["sh"], input=script, env=path, text=True).splitlines()
    arguments = ["join", "--token-file", "-", "--name=a-1", "--set=a=it's $HOME"]
    assert output == ["ready", "token@second", *arguments]
