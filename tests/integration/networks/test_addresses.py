"""Control nodes and agents find their addresses, and each other, inside and outside a cloud.

The agents have no containerd, so they only register.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from collections.abc import Iterator

import pytest

from holdfast.api.objects.node_network import NAT_ADDRESS
from holdfast.system.network.cloud_metadata import DMI_VARIABLE
from holdfast.system.network.host_addresses import DETECTION_MARKER
from tests.machines.light.programs import Program
from tests.machines.networks import nat, topologies
from tests.machines.networks.internet import MachineNetwork, NetworkMachine
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]
HOLDFAST = (sys.executable, "-m", "holdfast.cli.main")


class Site:
    """Two control nodes on a provider's network, and a machine at home."""

    def __init__(self, network: MachineNetwork, stack: contextlib.ExitStack, vendor: str) -> None:
        self.network, self._stack, self._directory = network, stack, network.directory
        nat.add_home(network, nat.NatKind.SYMMETRIC, "192.168.1", "11.0.40.1")
        self.first, self.second, self.home = network.machines
        (self._directory / "sys_vendor").write_text(vendor)
        self.kubeconfig = f"--kubeconfig={self._directory}/admin.kubeconfig"
        # A cloud's NAT delivers to the private address, so there the API needs no opening.
        opening = ("--external-address=auto",) if vendor == "Hetzner" else ()
        self.start_control(self.first, self.kubeconfig, *opening)
        self.follower = self.start_control(self.second, self.join_flag("member", "add"))

    def holdfast(self, *words: str) -> str:
        """Run a command from outside, with the first control node's kubeconfig."""
        return self.network.visitor.run(*HOLDFAST, *words, self.kubeconfig)

    def join_flag(self, *command: str) -> str:
        return f"--join={self.holdfast(*command, '--print-join-command').split()[2]}"

    def start_control(self, machine: NetworkMachine, *flags: str) -> Program:
        data = f"--data-dir={self._directory}/control-{machine.name}"
        return self._start(machine, "control", data, f"--listen={machine.address}", *flags)

    def start_agent(self, machine: NetworkMachine, *flags: str) -> Program:
        data = self._directory / machine.name
        own = (f"--dir={data}", f"--containerd={data}/none", f"--cgroup-root=/{data.parent.name}")
        return self._start(machine, "node", *own, self.join_flag("token", "create"), *flags)

    def _start(self, machine: NetworkMachine, name: str, *flags: str) -> Program:
        argv = (*HOLDFAST, name, f"--name={machine.name}", *flags)
        log = self._directory / f"{name}-{machine.name}.log"
        program = Program(machine.namespace, argv, log, announces=True)
        firmware = os.devnull if machine is self.home else str(self._directory)
        program.start({**os.environ, DMI_VARIABLE: firmware})
        self._stack.callback(program.kill)
        self._stack.callback(lambda: sys.stdout.write(program.log))
        program.wait_ready()
        return program

    def expect(self, machine: NetworkMachine, **others: str) -> None:
        """Wait until a Node has the machine's address, and exactly these other ones."""
        wanted = {"InternalIP": machine.address, "Hostname": machine.name, "nat": "", **others}

        def addresses() -> Iterator[dict[str, str]]:
            for node in json.loads(self.holdfast("get", "nodes", "-ojson"))["items"]:
                found = {a["type"]: a["address"] for a in node["status"].get("addresses", ())}
                yield {**found, "nat": node["metadata"].get("annotations", {}).get(NAT_ADDRESS, "")}

        until(lambda: wanted in addresses(), str(wanted), poll_s=1)


@pytest.fixture(scope="module", params=["vpc", "rented"])
def site(request: pytest.FixtureRequest) -> Iterator[Site]:
    with getattr(topologies, request.param)(2) as network, contextlib.ExitStack() as stack:
        yield Site(network, stack, "Amazon EC2" if request.param == "vpc" else "Hetzner")


def test_a_server_has_a_private_and_a_public_address(site: Site) -> None:
    for flags, others in (
        ((), {"ExternalIP": site.second.public_address}),
        (("--node-external-ip=none",), {}),
        (("--node-external-ip=11.0.70.1",), {"ExternalIP": "11.0.70.1"}),
    ):
        agent = site.start_agent(site.second, *flags)
        site.expect(site.second, **others)
        agent.stop()
    # Without the marker, the directory is that of an earlier release.
    (site.network.directory / site.second.name / DETECTION_MARKER).unlink()
    agent = site.start_agent(site.second)
    site.expect(site.second)
    agent.stop()


def test_pods_reach_the_api_at_its_private_addresses(site: Site) -> None:
    command = ("get", "endpointslice", "kubernetes", "-ojsonpath={.endpoints[*].addresses[0]}")
    private = [site.first.address, site.second.address]
    until(lambda: site.holdfast(*command).split() == private, "the endpoints", poll_s=1)


def test_a_machine_at_home_follows_the_leader_and_its_own_addresses(site: Site) -> None:
    agent = site.start_agent(site.home)
    site.expect(site.home, nat="11.0.40.1")
    site.holdfast("member", "transfer", site.second.name)
    nat.change_public_address(site.network, site.home, "11.0.50.1")
    site.expect(site.home, nat="11.0.50.1")
    site.holdfast("member", "transfer", site.first.name)
    nat.change_lan_address(site.home, "192.168.1.50")
    site.expect(site.home, nat="11.0.50.1")
    agent.stop()


def test_a_machine_at_home_cannot_be_a_control_node(site: Site) -> None:
    with pytest.raises(AssertionError, match="a control node cannot be behind NAT"):
        site.start_control(site.home, site.join_flag("member", "add"))
    assert site.home.name not in site.holdfast("member", "list")


def test_a_follower_of_an_open_cluster_is_open_until_it_is_closed(site: Site) -> None:
    public = f"{site.second.public_address}:6444"
    assert public in site.holdfast("member", "list")
    site.follower.stop()
    follower = site.start_control(site.second, "--external-address=none")
    site.first.namespace.run(*HOLDFAST, "member", "transfer", site.first.name, site.kubeconfig)
    until(lambda: public not in site.holdfast("member", "list"), "the new list", poll_s=1)
    follower.stop()
    marker = site.network.directory / f"control-{site.second.name}" / DETECTION_MARKER
    assert not marker.exists(), "it stays closed without the flag"
    marker.touch()  # Release 0.4 wrote it.
    site.follower = site.start_control(site.second)
    until(lambda: public in site.holdfast("member", "list"), "the old list", poll_s=1)


@pytest.mark.parametrize(
    ("flag", "is_open"),
    [("--name={0.name}", False), ("--control-plane-endpoint={0.public_address}", True)],
)
def test_a_new_cluster_with_a_private_address_is_closed_unless_opened(
    flag: str, is_open: bool
) -> None:
    with topologies.rented(1) as network:
        (machine,) = network.machines
        flags = (f"--data-dir={network.directory}/control", f"--listen={machine.address}")
        argv = (*HOLDFAST, "control", *flags, flag.format(machine))
        control = Program(machine.namespace, argv, network.directory / "log", announces=True)
        for _ in range(2):
            control.start({**os.environ, DMI_VARIABLE: os.devnull})
            try:
                control.wait_ready()
                sockets = machine.namespace.run("ss", "-Hlntu").splitlines()
            finally:
                control.stop()
            hosts = {line.split()[4].rpartition(":")[0] for line in sockets}
            assert hosts == {machine.address, *[machine.public_address] * is_open}
