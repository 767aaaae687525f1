"""Test netproxy's WireGuard with real devices, packet rules and NATs."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import stat
from pathlib import Path

import pytest

from holdfast.api.objects.node_network import NAT_ADDRESS, STAGE, WIREGUARD_PORT, EncryptionStage
from holdfast.netproxy.config import ProxyMode
from holdfast.netproxy.wireguard import device, receive_buffers
from tests.integration.netproxy.mesh_lab import MARKER, NODE_PORT, PORT, SERVICE, MeshLab
from tests.machines.namespaces import command
from tests.machines.networks import internet, nat, topologies
from tests.support.waiting import until

pytestmark = pytest.mark.integration

OFF, PREPARING, SENDING, ENFORCED = EncryptionStage


@pytest.mark.parametrize(
    ("topology", "mode"),
    [(topologies.lan, ProxyMode.NFTABLES), (topologies.vpc, ProxyMode.IPTABLES)],
    ids=["direct", "vxlan"],
)
def test_connections_survive_turning_encryption_on_and_off(topology, mode: ProxyMode) -> None:
    with topology(2) as network, MeshLab(network, mode) as lab:
        one, two = lab.machines.values()
        addresses = [machine.address for machine in network.machines]
        outside = network.machines[0].public_address if topology is topologies.vpc else addresses[0]
        for machine in (one, two):
            machine.host.run("iptables", "-P", "FORWARD", "DROP")
            machine.host.run("iptables", "-P", "INPUT", "DROP")
            machine.host.run("iptables", "-A", "INPUT", "-i", "lo", "-j", "ACCEPT")
            machine.host.run("iptables", "-A", "INPUT", "-p", "tcp", "-j", "ACCEPT")
            machine.host.run(
                "sysctl", "net.ipv4.conf.all.rp_filter=1", "net.ipv4.conf.eth0.rp_filter=1"
            )
        lab.start()

        def connect_all():
            return [
                lab.between_pods(1, 2),
                lab.connect(one.pod, two.pod, SERVICE, 80),
                lab.connect(one.host, two.pod, SERVICE, 80),
                lab.connect(one.host, two.pod, "10.244.2.2"),
                lab.connect(network.visitor, two.pod, outside, NODE_PORT),
                lab.connect(one.pod, two.host, addresses[1]),
                lab.connect(one.pod, two.pod, addresses[1], NODE_PORT),
            ]

        def exchange(connections) -> list[str]:
            return [connection.exchange() for connection in connections]

        old = connect_all()
        with lab.capturing(2, finds_marker=True):
            exchange(old)
        for stage in (PREPARING, SENDING, ENFORCED):
            lab.move_to(stage)
            exchange(old)
        with lab.capturing(2, finds_marker=False):
            new = connect_all()
            assert exchange(new)[:6] == ["10.244.1.2"] * 2 + ["10.244.1.0"] * 3 + addresses[:1]
            lab.rotate_keys("1")
            exchange(old + new)
        assert stat.S_IMODE((one.config.directory / "wireguard.keys").stat().st_mode) == 0o600
        for stage in (SENDING, PREPARING, OFF):
            lab.move_to(stage)
            exchange(old + new)
        assert not lab.restored(), "netproxy's own changes are not reported as repairs"
        until(lambda: not one.host.call(device.existing_names), "the device is removed")
        assert "wireguard" not in one.host.run("nft", "list", "tables")
        assert "fwmark" not in one.host.ip("rule")


def test_a_connection_through_a_third_node_survives_if_its_client_switches_first() -> None:
    with topologies.lan(3) as network, MeshLab(network) as lab:
        lab.start()
        pods = lab.machines[3].pod, lab.machines[2].pod
        connection = lab.connect(*pods, network.machines[0].address, NODE_PORT)
        lab.move_to(PREPARING)
        lab.nodes[3].metadata.annotations[STAGE] = SENDING.text
        until(lambda: lab.reports()[2].stage is SENDING, "the client's node has switched")
        connection.exchange()
        lab.move_to(SENDING)
        connection.exchange()


def send_datagrams(lab: MeshLab, *addresses: str) -> None:
    with lab.machines[1].pod.socket(socket.SOCK_DGRAM) as sender:
        for address in addresses:
            sender.sendto(MARKER[:1000], (address, PORT))


def kill_wireguard_go(lab: MeshLab, number: int) -> None:
    for pid in command("ip", "netns", "pids", lab.machines[number].host.name).split():
        with contextlib.suppress(FileNotFoundError):
            if Path(f"/proc/{pid}/comm").read_text() == "wireguard-go\n":
                os.kill(int(pid), signal.SIGKILL)


def test_it_fails_closed_and_recovers_without_the_control_plane() -> None:
    with topologies.lan(2) as network, MeshLab(network, ipv6=True) as lab:
        one, two = lab.machines.values()
        lab.annotate(STAGE, ENFORCED.text)
        lab.start()
        connections = lab.between_pods(1, 2), lab.connect(one.pod, two.pod, "fd44:2::2")
        until(lambda: lab.measure(1)["n2"].endpoint, "the link is up")
        lab.has_control_plane = False
        name = device.name_for(one.config.directory)
        with lab.capturing(1, finds_marker=False):
            for damage in (
                lambda: kill_wireguard_go(lab, 1),
                lambda: one.host.ip("link", "delete", name),
            ):
                lab.stop(1)
                connections[0].exchange()
                damage()
                send_datagrams(lab, "10.244.2.2", "10.244.9.2", network.machines[1].address)
                lab.start(1)
                connections[0].exchange()
                damage()
                assert [it.exchange() for it in connections] == ["10.244.1.2", "fd44:1::2"]
            if device.implementation(name) == "wireguard-go":
                size = f"rb{2 * receive_buffers.SIZE_BYTES},"  # The kernel doubles it.
                sockets = ("ss", "-uam", "sport", str(WIREGUARD_PORT))
                until(lambda: one.host.run(*sockets).count(size) == 2, "the buffers are large")
            one.host.run("nft", "flush", "ruleset")
            connections[0].exchange()
            until(lambda: "wireguard" in one.host.run("nft", "list", "tables"), "the rules return")

        inbound = lab.connect(one.pod, two.pod, network.machines[1].address, NODE_PORT)
        outbound = lab.connect(two.pod, one.host, network.machines[0].address)
        lab.stop(1)
        lab.has_control_plane = True
        del lab.nodes[1]
        peers = ("wg", "show", device.name_for(two.config.directory), "peers")
        until(lambda: not two.host.run(*peers), "the removed node is no peer")
        with lab.capturing(2, finds_marker=False):
            inbound.server.sendall(MARKER)
            outbound.client.sendall(MARKER)
        with two.pod.socket(socket.SOCK_DGRAM) as receiver:
            receiver.bind(("", PORT))
            send_datagrams(lab, "10.244.2.2")
            lab.clean_up(1)
            one.host.ip("route", "add", "10.244.2.0/24", "via", network.machines[1].address)
            with lab.capturing(2, finds_marker=True):
                send_datagrams(lab, "10.244.2.2")
                receiver.settimeout(1.0)
                with pytest.raises(TimeoutError):
                    receiver.recv(2000)


def test_machines_behind_nat_connect_directly_or_through_a_relay() -> None:
    kinds = nat.NatKind.CONE, nat.NatKind.CONE, nat.NatKind.SYMMETRIC
    with topologies.homes(kinds) as network, MeshLab(network) as lab:
        lab.annotate(STAGE, ENFORCED.text)
        for number, machine in enumerate(network.machines[1:], 2):
            lab.nodes[number].metadata.annotations[NAT_ADDRESS] = machine.public_address
        lab.start()
        server, home = lab.machines[1], lab.machines[4]
        connections = [lab.between_pods(*pair) for pair in ((1, 4), (2, 3), (2, 4), (4, 3))]

        def paths() -> dict[str, tuple[str, int]]:
            return {peer: (path.relay, path.mtu) for peer, path in lab.measure(2).items()}

        expected = {"n1": ("", 1420), "n3": ("", 1420), "n4": ("n1", 1420)}
        until(lambda: paths() == expected, "the cone NATs have a direct link")
        # All homes have the same LAN range.
        lab.connect(
            home.pod, lab.machines[2].pod, network.machines[1].address, NODE_PORT
        ).exchange()
        public, private = network.machines[0].address, network.machines[3].address
        until(
            lambda: lab.connect(server.host, home.host, private).exchange() == public,
            "the server knows that the home accepts its InternalIP",
        )
        connections.append(lab.connect(server.host, home.host, private))

        def exchange() -> None:
            sources = [connection.exchange() for connection in connections]
            assert sources == [f"10.244.{end}" for end in ("1.2", "2.2", "2.2", "4.2")] + [public]

        with lab.capturing(1, finds_marker=False):
            exchange()
            lab.rotate_keys("1")
            exchange()
            lab.has_control_plane = False
            nat.change_public_address(network, network.machines[1], "11.0.50.1")
            exchange()
            lab.stop(1)
            exchange()
            kill_wireguard_go(lab, 1)
            lab.start(1)
            exchange()


def test_a_blocked_port_holds_up_the_switch_and_is_named_with_its_direction() -> None:
    with topologies.lan(2) as network, MeshLab(network) as lab:
        lab.start()
        with internet.blocked(*network.machines, "udp", WIREGUARD_PORT):
            lab.annotate(STAGE, PREPARING.text)
            lab.wait_for_reports(lambda report: report.public_key and report.unreachable)
            lab.between_pods(1, 2).exchange()
            lab.move_to(ENFORCED)
            paths = lab.measure(1)["n2"], lab.measure(2)["n1"]
            assert [
                (path.reachable, path.blocked.port, path.blocked.inbound) for path in paths
            ] == [
                (False, WIREGUARD_PORT, False),
                (False, WIREGUARD_PORT, True),
            ]
        lab.between_pods(1, 2).exchange()
