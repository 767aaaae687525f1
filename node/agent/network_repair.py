"""Restore the pods' bridge and host ports after another program has removed them.

The runtime calls the CNI plugins only when a sandbox starts or stops. libcni's cached results say
what they set up, so a repair needs neither the runtime nor the control plane. Host ports return by
calling the portmap plugin again, which adds only the rules that are missing.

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

from holdfast.api import ip_families
from holdfast.api.concurrency import wait_for_event
from holdfast.api.netlink import notifications
from holdfast.api.netlink.notifications import RoutingChange, RuleDeletion
from holdfast.api.phrases import join_first
from holdfast.node.agent.attachments import (
    CniAttachment,
    MappedPort,
    bridge_repairs,
    missing_ports,
    parse_attachment,
)
from holdfast.node.agent.cni import PodNetwork
from holdfast.node.dependencies import ContainerOwners
from holdfast.node.machine.pod import PodMachine
from holdfast.runtime.leftovers import networks

NETWORK_RESTORED = "NetworkRestored"
"""The reason of the Node's Event."""
RESYNC_S = 60.0
"""The interval between checks without a notification, which also retry a failed repair."""
FOLLOW_UP_S = 1.0
"""The delay of a second check after a notification, for the sandboxes that were still starting."""
COMMAND_S = 10.0
SHOWN_MAX = 6
_SAVE = {ip_families.IPV4: "iptables-save", ip_families.IPV6: "ip6tables-save"}

log = structlog.get_logger()


class PodNetworkRepairer:
    """Repairs the network of this node's sandboxes. Start `run` as a task.

    `network` is None if something else configures the pod network. `record_warning` takes the
    reason and the message of an Event on the Node.
    """

    def __init__(
        self,
        network: PodNetwork | None,
        owners: ContainerOwners,
        machines: Mapping[str, PodMachine],
        record_warning: Callable[[str, str], None],
    ) -> None:
        self._network = network
        self._owners = owners
        self._machines = machines
        self._record_warning = record_warning
        self._plugins: Sequence[Path] = ()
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
        if not results:
            return
        restored = await self._repair_bridge(network.bridge, list(results))
        restored += await self._repair_ports(results)
        if restored:
            summary = join_first(sorted(set(restored)), SHOWN_MAX)
            log.warning("network settings restored", what=summary)
            self.record_restored(summary)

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
        missing, repaired = await asyncio.to_thread(_find_missing_ports, results), []
        for attachment in filter(self._is_in_use, missing):
            # Concurrent calls could each add the rules that all pods share.
            await self._run_portmap("ADD", results[attachment])
            if self._is_in_use(attachment):
                repaired.append(attachment)
            else:  # It stopped meanwhile, and its rules would take the port from the next pod.
                await self._run_portmap("DEL", results[attachment])
        remaining = await asyncio.to_thread(_find_missing_ports, repaired)
        return [
            f"host port {port.port}/{port.protocol.upper()}"
            for attachment in repaired
            for port in missing[attachment] - remaining.get(attachment, set())
        ]

    async def _run_portmap(self, command: str, cached: dict[str, Any]) -> None:
        if not await asyncio.to_thread(networks.run_portmap, command, cached, self._plugins):
            log.warning("portmap plugin failed", command=command, sandbox=cached["containerId"])


def _read_attachments(state: Path) -> dict[CniAttachment, dict[str, Any]]:
    """Return the attachments with their cached results, except those from before a reboot."""
    links, attachments = {name for _, name in socket.if_nameindex()}, {}
    for cached in networks.own_results(state):
        with contextlib.suppress(KeyError, ValueError):
            if (attachment := parse_attachment(cached)).veth in links:
                attachments[attachment] = cached
    return attachments


def _read_links(bridge: str) -> tuple[dict[str, Any], list[Any]]:
    links = {link["ifname"]: link for link in json.loads(_run("ip", "-json", "address"))}
    if bridge not in links:
        return links, []
    return links, json.loads(_run("ip", "-json", "route", "show", "table", "all", "dev", bridge))


def _find_missing_ports(
    attachments: Iterable[CniAttachment],
) -> dict[CniAttachment, set[MappedPort]]:
    mapped = [attachment for attachment in attachments if attachment.ports]
    families = {port.family for attachment in mapped for port in attachment.ports}
    saved = {family: _run(_SAVE[family], "-t", "nat") for family in families}
    return {
        attachment: ports for attachment in mapped if (ports := missing_ports(attachment, saved))
    }


def _run(*argv: str, stdin: str = "") -> str:
    result = subprocess.run(
        argv, input=stdin, capture_output=True, errors="replace", timeout=COMMAND_S, check=False
    )
    if result.returncode:
        raise OSError(f"{argv[0]} failed: {result.stderr.strip()}")
    return result.stdout
