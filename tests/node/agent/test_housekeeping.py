"""Test that the agent puts back the files, sockets and images that somebody has removed."""

from __future__ import annotations

import asyncio
import shutil

import pytest

from holdfast.netproxy.reporter import AgentReporter
from holdfast.node.agent import cni, log_rotation, proxy_listener
from holdfast.node.agent.housekeeping import NodeHousekeeper
from holdfast.runtime.hostports import NETWORK
from holdfast.system.metrics import unix_socket
from holdfast.system.process.concurrency import in_background


@pytest.fixture
def network(tmp_path):
    network = cni.CniConfigurator(cni.PodNetwork(None, "no-such-bridge", tmp_path / "cni"))
    network.set_conf_dir(tmp_path / "net.d")
    network.set_pod_cidr("10.0.0.0/24")
    return network


@pytest.mark.parametrize("damage", [lambda path: path.unlink(), lambda path: path.write_text("")])
async def test_files_return(stage, network, tmp_path, damage):
    keeper = NodeHousekeeper(stage.tools, stage.pods, network, None)
    await keeper.restore_files()
    names = f"net.d/{cni.FILE_NAME}", f"cni/{NETWORK}/10.0.0.1", "data/pods/uid-1/etc-hosts"
    before = {name: (tmp_path / name).read_bytes() for name in names}
    for name in names:
        damage(tmp_path / name)
    keeper.restore_cni_configuration()
    await keeper.restore_files()
    assert {name: (tmp_path / name).read_bytes() for name in names} == before
    assert stage.container().restartCount == 0


async def test_a_sandbox_from_an_earlier_pod_range_is_replaced(stage, network):
    keeper = NodeHousekeeper(stage.tools, stage.pods, network, None)
    await keeper.restore_files()
    network.set_pod_cidr("10.0.1.0/24")
    assert network.keep_address("10.88.0.2", "a sandbox of another CNI network")
    await keeper.restore_files()
    await stage.until(lambda: stage.status().podIP == "10.0.0.2", "replaced")


@pytest.mark.parametrize("can_import", [True, False])
async def test_a_missing_sandbox_image_is_requested_once(stage, network, can_import):
    requested = []

    async def provide(name):
        requested.append(name)
        if can_import:
            await stage.runtime.pull_image(name)

    keeper = NodeHousekeeper(stage.tools, stage.pods, network, provide)
    keeper.sandbox_image = "localhost/pause:1"
    for _ in range(3):
        await keeper.restore_image()
    assert requested == [keeper.sandbox_image]


async def test_a_deleted_log_is_opened_again(stage, tmp_path):
    shutil.rmtree(tmp_path / "data/logs")
    machines = stage.pods.machines.values()
    await log_rotation.rotate_all(stage.runtime, stage.tools.node_context, machines)
    assert list(tmp_path.glob("data/logs/*/*/0.log"))


async def test_a_proxy_is_missed_until_it_connects_to_the_restored_socket(
    stage, tmp_path, monkeypatch
):
    monkeypatch.setattr(unix_socket, "PRESENCE_POLL_S", 0.01)
    socket, reports = tmp_path / "proxies.sock", asyncio.Queue()
    listener = proxy_listener.ProxyListener(socket, lambda _: None, reports.put_nowait)
    async with in_background(listener.listen()):
        await stage.until(socket.exists, "listening")
        for _ in range(proxy_listener.ABSENT_CHECKS):
            assert not listener.is_absent
            listener.check_presence()
        assert listener.is_absent
        socket.unlink()
        await stage.until(socket.exists, "restored")
        async with in_background(AgentReporter(socket).run()):
            await reports.get()
            listener.check_presence()
            assert not listener.is_absent
        await reports.get()
