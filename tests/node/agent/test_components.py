"""Test small parts of the node agent: probes, cgroups, log rotation, CNI, node status and flags."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.log_files.log_retention import ArchiveBudget
from holdfast.node import host, nodestatus
from holdfast.node.__main__ import build_config, command
from holdfast.node.agent import cni, log_rotation
from holdfast.node.cgroups import CgroupManager, shares_to_weight
from holdfast.node.logs.archive import LogArchive
from holdfast.node.nodestatus import NodeDescription, NodeHealth, NodeTaint
from holdfast.node.prober import probes
from holdfast.node.specs import slices
from holdfast.node.specs.limits import PodLimits
from holdfast.runtime.interface import RuntimeCondition
from holdfast.runtime.runtime_config import RuntimeConfig


async def respond(head, reader, writer):
    """Read one HTTP request, reply with the bytes `head`, and close the connection."""
    with contextlib.suppress(asyncio.IncompleteReadError):  # A TCP probe sends nothing.
        await reader.readuntil(b"\r\n\r\n")
        writer.write(head)
        await writer.drain()
    writer.close()


@pytest.mark.parametrize(
    ("head", "ok", "expected_text"),
    [
        (b"HTTP/1.0 200 OK\r\n\r\n", True, ""),
        (b"HTTP/1.1 302 Found\r\n\r\n", True, ""),
        (b"HTTP/1.1 500 No\r\n\r\n", False, "HTTP probe failed with statuscode: 500"),
        (b"nonsense\r\n", False, "not HTTP"),
        (b"", False, "not HTTP"),
    ],
)
async def test_http_probes(head, ok, expected_text):
    server = await asyncio.start_server(lambda r, w: respond(head, r, w), "127.0.0.1", 0)
    async with server:
        port = server.sockets[0].getsockname()[1]
        container = core.Container(name="main")
        container.ports.add(name="web", containerPort=port)
        probe = core.Probe(timeoutSeconds=2)
        probe.handler.httpGet.path = "/healthz"
        probe.handler.httpGet.port.strVal = "web"
        result = await probes.run_probe(None, "id", container, probe, "127.0.0.1")
        assert result[0] is ok
        assert expected_text in result[1]
        tcp = core.Probe()
        tcp.handler.tcpSocket.port.intVal = port
        assert await probes.run_probe(None, "id", container, tcp, "127.0.0.1") == (True, "")
        await asyncio.sleep(0.02)


async def test_tcp_probe_fails_when_the_connection_is_refused():
    probe = core.Probe()
    probe.handler.tcpSocket.port.intVal = 1
    ok, message = await probes.run_probe(None, "id", core.Container(), probe, "127.0.0.1")
    assert not ok
    assert message == "dial tcp 127.0.0.1:1: connect: connection refused"


def test_cgroup_v1(tmp_path):
    for controller, files in (("cpu", ["cpu.shares"]), ("memory", []), ("pids", [])):
        (tmp_path / controller).mkdir()
        group = tmp_path / controller / "h" / "poda"
        if files:
            group.mkdir(parents=True)
        for name in files:
            (group / name).touch()
    groups = CgroupManager("/h", tmp_path)
    groups.prepare("a", PodLimits(102, 0, 0))
    assert (tmp_path / "cpu/h/poda/cpu.shares").read_text() == "102"
    assert (tmp_path / "memory/h/poda").is_dir()
    (tmp_path / "cpu/h/poda/cpu.shares").unlink()
    (tmp_path / "cpu/h/poda/inner").mkdir()
    groups.remove("a")
    assert not (tmp_path / "cpu/h/poda").exists()
    (tmp_path / "memory/h/podb").mkdir()
    groups.sweep({"c"})
    assert not (tmp_path / "memory/h/podb").exists()


def test_runtime_not_ready_messages_match_the_kubelet():
    runtime_ready = RuntimeCondition("RuntimeReady", True, "", "")
    network_not_ready = RuntimeCondition(
        "NetworkReady", False, "NetworkPluginNotReady", "cni not initialized"
    )
    message = "NetworkReady=false reason:NetworkPluginNotReady message:cni not initialized"
    assert (
        host.not_ready_message([runtime_ready, network_not_ready])
        == f"container runtime network not ready: {message}"
    )
    assert host.not_ready_message([runtime_ready, network_not_ready._replace(ok=True)]) == ""
    assert host.not_ready_message([]).startswith("[container runtime not ready: RuntimeReady=false")


def test_pod_slices_with_the_systemd_cgroup_driver():
    slice_name = "holdfast-worker_1-pod0f_1a.slice"
    assert slices.pod_slice_name("/holdfast/worker-1", "0f-1a") == slice_name
    assert slices.cgroup_path("a-b_c-podx.slice") == "a.slice/a-b_c.slice/a-b_c-podx.slice"
    existing = [slice_name, "holdfast-worker_2-podb.slice", "user.slice", "holdfast-worker_1.slice"]
    assert slices.pod_uids("/holdfast/worker-1", existing) == ["0f-1a"]
    limits = PodLimits(512, 150_000, 1 << 20)
    assert slices.properties(limits) == ["CPUWeight=50", "CPUQuota=150%", "MemoryMax=1048576"]


def test_legacy_cgroups_are_removed_individually_and_never_swept(tmp_path):
    """`earlier` is the cgroup root of an older Holdfast release, which other clusters may share."""
    for pod in ("poda", "podb"):
        (tmp_path / "memory/h/node-1" / pod).mkdir(parents=True)
    groups = CgroupManager("/h/ab12/node-1", tmp_path, earlier="/h/node-1")
    groups.prepare("c", PodLimits(102, 0, 0))
    groups.sweep(set())
    groups.remove("a")
    assert [path.name for path in (tmp_path / "memory/h/node-1").iterdir()] == ["podb"]
    assert not list((tmp_path / "memory/h/ab12/node-1").iterdir())


def test_memory_limit_for_all_pods(tmp_path):
    limit = tmp_path / "memory/h/memory.limit_in_bytes"
    limit.parent.mkdir(parents=True)
    limit.touch()
    groups = CgroupManager("/h", tmp_path)
    assert (groups.has("memory"), groups.has("hugetlb")) == (True, False)
    groups.limit_all_pods(1 << 30)
    assert limit.read_text() == str(1 << 30)


def test_cgroup_v2(tmp_path):
    (tmp_path / "cgroup.controllers").write_text("cpu memory")
    for folder in (tmp_path / "h", tmp_path / "h" / "poda"):
        folder.mkdir(parents=True)
        (folder / "cgroup.controllers").write_text("cpu memory")
    for name in ("cpu.weight", "cpu.max", "memory.max"):
        (tmp_path / "h" / "poda" / name).touch()
    groups = CgroupManager("/h", tmp_path)
    groups.prepare("a", PodLimits(1024, 50_000, 1 << 20))
    assert (tmp_path / "cgroup.subtree_control").read_text() == "+cpu +memory"
    assert (tmp_path / "h/poda/cpu.weight").read_text() == str(shares_to_weight(1024)) == "39"
    assert (tmp_path / "h/poda/cpu.max").read_text() == "50000 100000"
    assert (tmp_path / "h/poda/memory.max").read_text() == str(1 << 20)
    (tmp_path / "h/memory.max").touch()
    groups.limit_all_pods(1 << 30)
    assert (tmp_path / "h/memory.max").read_text() == str(1 << 30)


def test_logs_rotate_and_old_runs_are_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(log_rotation, "LOG_BYTES_MAX", 10)
    archive = LogArchive(tmp_path, ArchiveBudget(0, 0))
    path = tmp_path / "2.log"
    for number in range(6):
        path.write_bytes(b"x" * 10 + str(number).encode())
        assert log_rotation._rename(path, archive)
    assert not log_rotation._rename(path, archive)
    remaining = sorted(entry.name for entry in tmp_path.iterdir())
    assert remaining == ["2.log.1", "2.log.2", "2.log.3"]
    assert (tmp_path / "2.log.1").read_bytes().endswith(b"5")
    for name in ("0.log", "0.log.1", "1.log"):
        (tmp_path / name).touch()
    log_rotation.drop_old_runs(tmp_path, 2, archive)
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["1.log", *remaining]


def test_cni_configuration(tmp_path):
    text = cni.render_conflist("10.244.3.0/24", "holdfast-pods", tmp_path / "state", 1400)
    bridge, portmap = json.loads(text)["plugins"]
    assert bridge["ipam"]["ranges"] == [[{"subnet": "10.244.3.0/24"}]]
    assert (bridge["ipMasq"], bridge["mtu"]) == (False, 1400)
    assert portmap["capabilities"] == {"portMappings": True}
    assert cni.write(tmp_path / "net.d", text)
    assert not cni.write(tmp_path / "net.d", text)
    with pytest.raises(ValueError, match="1 to 15 characters"):
        cni.render_conflist("10.244.3.0/24", "a-name-that-is-too-long", tmp_path)


def test_cni_state_corrupted_by_power_loss_is_removed(tmp_path):
    results, state = tmp_path / "results", tmp_path / "state"
    reserved = state / "holdfast"
    reserved.mkdir(parents=True)
    results.mkdir()
    kept_files = [
        (results / "holdfast-one-eth0", '{"kind": "cniCacheV1"}'),
        (results / "somebody-elses-eth0", ""),
        (reserved / "10.244.3.2", "one\r\neth0"),
        (reserved / "last_reserved_ip.0", ""),
    ]
    broken = [
        (results / "holdfast-two-eth0", ""),
        (results / "holdfast-three-eth0", "\0" * 40),
        (reserved / "10.244.3.3", ""),
    ]
    for path, text in kept_files + broken:
        path.write_text(text)
    assert sorted(cni.remove_corrupt_state(state, results)) == sorted(
        path.name for path, _ in broken
    )
    assert all(path.exists() for path, _ in kept_files)
    assert not any(path.exists() for path, _ in broken)
    assert cni.remove_corrupt_state(tmp_path / "nothing", tmp_path / "yet") == []


DESCRIPTION = NodeDescription(
    "n", "192.0.2.1", {"cpu": "2"}, {"cpu": "2"}, {"a": "b"}, (NodeTaint("k", "", "NoSchedule"),)
)


def test_a_node_object():
    node = nodestatus.build_node(DESCRIPTION)
    assert node.metadata.labels.get("kubernetes.io/hostname") == "n"
    assert node.metadata.labels.get("a") == "b"
    assert node.spec.taints[0].effect == "NoSchedule"


def test_node_conditions_keep_their_transition_times():
    # `observe` takes the reason why the node is not ready (or ""), its other problems and the time.
    health = NodeHealth().observe("", {}, 100.0)
    health = health.observe("", {}, 150.0)
    health = health.observe("runtime is down", {"MemoryPressure": "little"}, 200.0)
    status = nodestatus.build_status(DESCRIPTION, health, 210.0)
    conditions = {item.type: item for item in status.conditions}
    assert conditions["Ready"].status == "False"
    assert conditions["Ready"].message == "runtime is down"
    assert conditions["Ready"].lastTransitionTime.seconds == 200
    assert conditions["DiskPressure"].lastTransitionTime.seconds == 100
    condition = conditions["MemoryPressure"]
    assert (condition.status, condition.reason) == ("True", "KubeletHasInsufficientMemory")
    assert (condition.message, condition.lastTransitionTime.seconds) == ("little", 200)
    assert status.capacity.get("cpu").string == "2"


def test_flags(tmp_path):
    token = tmp_path / "token"
    token.write_text("abc\n")
    flags = ["--name", "n", "--dir", str(tmp_path), "--join-file", str(token), "--server", "h:1"]
    options = command.parse([*flags, "--label", "a=b", "--taint", "k=v:NoSchedule"])
    config = build_config(options)
    assert config.join == "abc@h:1"
    assert config.labels == {"a": "b"}
    assert config.taints == (NodeTaint("k", "v", "NoSchedule"),)
    assert config.credentials == tmp_path / "credentials"
    assert config.socket == Path("/run/containerd/containerd.sock")
    own_socket = tmp_path / "containerd" / "containerd.sock"
    own_socket.parent.mkdir()
    own_socket.touch()
    assert build_config(command.parse(flags)).socket == own_socket
    assert config.cni is None
    assert options.log_level == "info"


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--label", "a"], "--label"),
        (["--taint", "a:Never"], "--taint"),
        (["--hollow", "-1"], "--hollow"),
        (["--restart-delay-max", "301"], "--restart-delay-max 301: it must be from 1 to 300"),
        (["--restart-delay", "61"], "--restart-delay 61: it must be from 1 to 60"),
        (["--join-file", "x"], "--server"),
    ],
)
def test_invalid_flags_are_named_in_the_error(flags, message):
    with pytest.raises(ValueError, match=message):
        build_config(command.parse(flags))


def test_cgroup_removed_during_listing_is_skipped(tmp_path: Path) -> None:
    (tmp_path / "cpu/holdfast/podb/inner").mkdir(parents=True)
    (tmp_path / "cpu/holdfast/poda").symlink_to("gone")  # Listed, but missing when opened.
    assert CgroupManager("/holdfast", tmp_path).container_cgroups() == {("b", "inner")}


@pytest.mark.parametrize(
    ("millicores", "percent"), [(10, 1), (19, 2), (25, 3), (70, 7), (1001, 101)]
)
def test_the_quota_of_a_slice_is_never_below_the_pods_limit(millicores, percent):
    assert f"CPUQuota={percent}%" in slices.properties(PodLimits(2, millicores * 100, 0))


def test_slices_are_removed_without_reloading_systemd(tmp_path, monkeypatch):
    systemctl = tmp_path / "systemctl"
    systemctl.write_text(f'#!/bin/sh\necho "$*" >>{tmp_path}/calls\n')
    systemctl.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    mount, drop_ins = tmp_path / "cgroup", tmp_path / "control"
    (mount / "memory/h.slice/h-podended.slice").mkdir(parents=True)
    for unit in ("h-podended", "h-podunstarted", "h-podrunning", "user"):
        (drop_ins / f"{unit}.slice.d").mkdir(parents=True)
    groups = CgroupManager("/h", mount, drop_ins=drop_ins)
    groups.select_driver(systemd=True)
    groups.sweep({"running"})
    calls = sorted((tmp_path / "calls").read_text().splitlines())
    assert calls == ["stop h-podended.slice", "stop h-podunstarted.slice"]
    assert {path.name for path in drop_ins.iterdir()} == {"h-podrunning.slice.d", "user.slice.d"}


def test_missing_cni_plugins_make_the_node_not_ready(tmp_path):
    runtime_config = RuntimeConfig(plugins=(tmp_path / "a", tmp_path / "b"))
    configurator = cni.CniConfigurator(cni.PodNetwork(None, "br0", tmp_path))
    for path in ("a/bridge", "b/portmap"):
        (tmp_path / path).parent.mkdir()
        (tmp_path / path).touch()
    assert configurator.missing_plugins(runtime_config) == (
        "container runtime network not ready: CNI plugins are missing in"
        f" {tmp_path}/a or {tmp_path}/b, where the runtime looks: host-local, loopback"
    )
    assert (
        cni.CniConfigurator(None).missing_plugins(runtime_config) == ""
    )  # Another CNI is in charge.
    for name in ("host-local", "loopback"):
        (tmp_path / "b" / name).touch()
    assert configurator.missing_plugins(runtime_config) == ""


def test_a_node_is_network_unavailable_only_while_its_proxy_has_problems():
    health = NodeHealth().observe("", {"NetworkUnavailable": "no route"}, 100.0)
    conditions = {
        entry.type: entry
        for entry in nodestatus.build_status(DESCRIPTION, health, 110.0).conditions
    }
    condition = conditions["NetworkUnavailable"]
    assert (condition.status, condition.message) == ("True", "no route")
    assert condition.lastTransitionTime.seconds == 100
    assert conditions["Ready"].status == "True"
    for problems, expected in (({"NetworkUnavailable": ""}, ["False"]), ({}, [])):
        later = nodestatus.build_status(
            DESCRIPTION, health.observe("", problems, 120.0), 120.0
        ).conditions
        assert [entry.status for entry in later if entry.type == "NetworkUnavailable"] == expected


def test_cni_configuration_has_a_range_and_a_route_for_each_family(tmp_path):
    text = cni.render_conflist("fd00:244::/64,10.244.0.0/24", "holdfast-pods", tmp_path)
    ipam = json.loads(text)["plugins"][0]["ipam"]
    assert ipam["ranges"] == [[{"subnet": "fd00:244::/64"}], [{"subnet": "10.244.0.0/24"}]]
    assert ipam["routes"] == [{"dst": "::/0"}, {"dst": "0.0.0.0/0"}]
