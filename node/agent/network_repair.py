"""Restore the pods' bridge and host ports after another program has removed them.

The runtime calls the CNI plugins only when a sandbox starts or stops. libcni's cached results say
what they set up, so a repair needs neither the runtime nor the control plane.

The rules of host ports are written back in one transaction, as an earlier check saw them. If none
did, the portmap plugin is called again. That is slower, because it runs iptables for every rule.

A deleted veth takes the pod's interface with it, so such a pod gets a new sandbox.

A sandbox that is being stopped loses its rules on purpose. Each check therefore reads the cache
first, then the kernel, and only then asks whether the sandbox is still in use.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import socket
import subprocess
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import structlog

from holdfast.node.agent.attachments import (
    CniAttachment,
    MappedPort,
    bridge_repairs,
    missing_ports,
    parse_attachment,
    restore_script,
    rules_of,
)
from holdfast.node.agent.cni import PodNetwork
from holdfast.node.agent.proxy_monitor import has_live_sandbox, may_change_network
from holdfast.node.dependencies import ContainerOwners
from holdfast.node.machine import events
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime.leftovers import networks
from holdfast.system.netlink import notifications
from holdfast.system.netlink.notifications import RoutingChange, RuleDeletion
from holdfast.system.network import ip_families
from holdfast.system.process import subprocesses
from holdfast.system.process.concurrency import wait_for_event
from holdfast.system.text.phrases import join_first

NETWORK_RESTORED = "NetworkRestored"
"""The reason of the Node's Event."""
RESYNC_S = 60.0
"""The interval between checks without a notification, which also retry a failed repair."""
FOLLOW_UP_S = 1.0
"""The delay of a second check after a notification, for the sandboxes that were still starting."""
COMMAND_S = 10.0
SHOWN_MAX = 6
_IPTABLES = {ip_families.IPV4: "iptables", ip_families.IPV6: "ip6tables"}

log = structlog.get_logger()


class PodNetworkRepairer:
    """Repairs the network of this node's sandboxes. Start `run` as a task.

    `network` is None if something else configures the pod network. `record_warning` takes the
    reason and the message of an Event on the Node. `deliver` passes an event to the pod with a UID.
    """

    def __init__(
        self,
        network: PodNetwork | None,
        owners: ContainerOwners,
        machines: Mapping[str, PodMachine],
        record_warning: Callable[[str, str], None],
        deliver: Callable[[str, events.Event], None] = lambda _uid, _event: None,
    ) -> None:
        self._deliver = deliver
        self._network = network
        self._owners = owners
        self._machines = machines
        self._record_warning = record_warning
        self._plugins: Sequence[Path] = ()
        # Each attachment's rules by IP family, from the first check that found them complete.
        self._rules: dict[CniAttachment, dict[str, list[str]]] = {}
        self._notified = asyncio.Event()

    def enable(self, plugins: Sequence[Path]) -> None:
        """Set the CNI plugins' directories. Call it once the existing sandboxes are known."""
        self._plugins = plugins
        self._notified.set()

    def record_restored(self, summary: str) -> None:
        """Record the Event for a repair, whether by the agent or by netproxy."""
        self._record_warning(
            NETWORK_RESTORED, f"Restored missing or changed network settings: {summary}"
        )

    async def run(self) -> None:
        """Run until cancelled, unless something else configures the pod network."""
        if (network := self._network) is None:
            return

        def on_routing(change: RoutingChange) -> None:
            is_own = change.link in ("", network.bridge) or change.link.startswith("veth")
            if is_own and not (change.added_by or change.is_neighbour):
                self._notified.set()

        def on_rules(deletion: RuleDeletion | None) -> None:
            if deletion is None or "nat" in deletion.tables:
                self._notified.set()

        async with asyncio.TaskGroup() as group:
            group.create_task(notifications.watch_routing(on_routing))
            group.create_task(notifications.watch_rules(on_rules))
            await self._check_forever(network)

    async def _check_forever(self, network: PodNetwork) -> None:
        loop, was_notified = asyncio.get_running_loop(), False
        while True:
            await wait_for_event(self._notified, FOLLOW_UP_S if was_notified else RESYNC_S)
            await asyncio.sleep(notifications.SETTLE_S)
            started_at, was_notified = loop.time(), self._notified.is_set()
            self._notified.clear()
            try:
                await self._check(network)
            except (OSError, ValueError, subprocess.SubprocessError) as error:
                log.warning("pod network was not checked", why=str(error))
            await asyncio.sleep(notifications.pause_after(loop.time() - started_at))

    async def _check(self, network: PodNetwork) -> None:
        results = await asyncio.to_thread(_read_attachments, network.state) if self._plugins else {}
        links = {name for _, name in await asyncio.to_thread(socket.if_nameindex)}
        for attachment in [item for item in results if item.veth not in links]:
            del results[attachment]
            self._replace_sandbox(attachment)
        if not results:
            return
        restored = await self._repair_bridge(network.bridge, list(results))
        restored += await self._repair_ports(results)
        if restored:
            summary = join_first(sorted(set(restored)), SHOWN_MAX)
            log.warning("network settings restored", what=summary)
            self.record_restored(summary)

    def _replace_sandbox(self, attachment: CniAttachment) -> None:
        owner = self._owners.get(attachment.sandbox_id)
        machine = self._machines.get(owner.uid) if owner else None
        if machine is None or machine.sandbox_id != attachment.sandbox_id:
            return
        if has_live_sandbox(machine) and not may_change_network(machine.pod):
            log.warning("replacing a sandbox without its link", pod=machine.pod.metadata.name)
            self._deliver(machine.uid, events.SandboxExited(attachment.sandbox_id))

    def _is_in_use(self, attachment: CniAttachment) -> bool:
        owner = self._owners.get(attachment.sandbox_id)
        machine = self._machines.get(owner.uid) if owner else None
        return owner is not None and not (machine and machine.sandbox_stopped)

    async def _repair_bridge(self, bridge: str, attachments: list[CniAttachment]) -> list[str]:
        async def find_repairs() -> dict[str, list[str]]:
            links, routes = await asyncio.to_thread(_read_links, bridge)
            used = [item for item in attachments if item.veth in links and self._is_in_use(item)]
            return bridge_repairs(bridge, used, links, routes)

        if not (repairs := await find_repairs()):
            return []
        script = "".join(f"{line}\n" for lines in repairs.values() for line in lines)
        try:
            await asyncio.to_thread(_run, "ip", "-force", "-batch", "-", stdin=script)
        except OSError as error:
            log.warning("bridge was not restored", why=str(error))
        return list(repairs.keys() - await find_repairs())

    async def _repair_ports(self, results: Mapping[CniAttachment, dict[str, Any]]) -> list[str]:
        saved, missing = await asyncio.to_thread(_read_ports, results)
        self._rules = {item: rules for item, rules in self._rules.items() if item in results}
        for item in results.keys() - missing - self._rules.keys():
            families = {port.family for port in item.ports}
            self._rules[item] = {name: rules_of(item.sandbox_id, saved[name]) for name in families}
        if not (damaged := list(filter(self._is_in_use, missing))):
            return []
        await self._write_known_rules(damaged, saved)
        _, remaining = await asyncio.to_thread(_read_ports, damaged)
        for item in damaged:
            # The plugin also deletes the UDP flows that began without the rules.
            needs_plugin = item in remaining or any(port.protocol == "udp" for port in item.ports)
            if needs_plugin and self._is_in_use(item):
                await self._run_portmap("ADD", results[item])
            if not self._is_in_use(item):  # Its rules would take the port from the next pod.
                await self._run_portmap("DEL", results[item])
        _, remaining = await asyncio.to_thread(_read_ports, remaining)
        return [
            f"host port {port.port}/{port.protocol.upper()}"
            for item in filter(self._is_in_use, damaged)
            for port in missing[item] - remaining.get(item, set())
        ]

    async def _write_known_rules(self, damaged: list[CniAttachment], saved: dict[str, str]) -> None:
        for family, text in saved.items():
            rules = [rule for item in damaged for rule in self._rules.get(item, {}).get(family, ())]
            argv = f"{_IPTABLES[family]}-restore", "--noflush", "--wait"
            try:
                await asyncio.to_thread(_run, *argv, stdin=restore_script(rules, text))
            except OSError as error:
                log.info("host ports are left to the portmap plugin", why=str(error))

    async def _run_portmap(self, command: str, cached: dict[str, Any]) -> None:
        if not await asyncio.to_thread(networks.run_portmap, command, cached, self._plugins):
            log.warning("portmap plugin failed", command=command, sandbox=cached["containerId"])


def _read_attachments(state: Path) -> dict[CniAttachment, dict[str, Any]]:
    """Return the attachments with their cached results, including those from before a reboot."""
    attachments = {}
    for cached in networks.own_results(state):
        with contextlib.suppress(KeyError, ValueError):
            attachments[parse_attachment(cached)] = cached
    return attachments


def _read_links(bridge: str) -> tuple[dict[str, Any], list[Any]]:
    links = {link["ifname"]: link for link in json.loads(_run("ip", "-json", "address"))}
    if bridge not in links:
        return links, []
    return links, json.loads(_run("ip", "-json", "route", "show", "table", "all", "dev", bridge))


def _read_ports(
    attachments: Iterable[CniAttachment],
) -> tuple[dict[str, str], dict[CniAttachment, set[MappedPort]]]:
    """Return the nat table of each family that has host ports, and the ports that it lacks."""
    mapped = [item for item in attachments if item.ports]
    families = {port.family for item in mapped for port in item.ports}
    saved = {family: _run(f"{_IPTABLES[family]}-save", "-t", "nat") for family in families}
    return saved, {item: ports for item in mapped if (ports := missing_ports(item, saved))}


def _run(*argv: str, stdin: str = "") -> str:
    return subprocesses.output_of(*argv, stdin=stdin, timeout_s=COMMAND_S)
