"""Connections that conntrack remembers and must forget.

UDP has no end that a reset could tell: a client that goes on sending keeps being led to a target
that is gone, or past a service that has targets only now. So such entries are deleted after the
rules changed.

TCP ends by itself as long as the target's machine lives: its kernel says so when the process ends,
and a pod that is being stopped finishes its requests, so nothing is taken from it. A dead machine
says nothing: who reuses a source port, or tries again a connection begun while it died, would be
led there for minutes. So TCP is forgotten where the target's node was judged dead, and only there
(kube-proxy leaves it to time out).

`stale`, `cut_off` and `targets_in` are pure, `forget` and `forget_networks` run conntrack(8).
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network

import structlog

from holdfast.netproxy.forwarding import Protocol, ServicePort, is_within

FORGET_MAX = 256
"""Flows or targets forgotten one by one. Beyond it all of UDP to the service range is, in one
command; TCP to further targets times out."""

RUN_TIMEOUT_S = 5.0

_TARGET = re.compile(r" src=\S+ dst=\S+ .* src=(\S+) dst=")
"""In a line of `conntrack -L`: who answers, after translation."""

log = structlog.get_logger()


@dataclass(frozen=True, slots=True)
class Flow:
    """UDP entries to forget. address: of the service, "" for a node port. target: "" = any."""

    address: str
    port: int
    target: str = ""

    @property
    def command(self) -> tuple[str, ...]:
        """The arguments of conntrack(8)."""
        words = ["conntrack", "-D", "-p", "udp", "--orig-port-dst", str(self.port)]
        words += ["--orig-dst", self.address] if self.address else []
        words += ["--dst-nat", self.target] if self.target else []
        return tuple(words)


def stale(before: Iterable[ServicePort], after: Iterable[ServicePort]) -> list[Flow]:
    """What UDP must forget when the rules went from `before` to `after`.

    A target that is gone or serves no more: the flows to it. A port that got its first target: the
    flows that went past it, untranslated.
    """
    now = {(port.address, port.port): port for port in after if port.protocol is Protocol.UDP}
    was = {(port.address, port.port): port for port in before if port.protocol is Protocol.UDP}
    flows: list[Flow] = []
    for key, old in was.items():
        new = now.get(key)
        kept = {target.address for target in (*new.targets, *new.finishing)} if new else set()
        for target in dict.fromkeys((*old.targets, *old.finishing)):
            if target.address not in kept:
                flows += _flows(old, target.address)
    for key, new in now.items():
        old_port = was.get(key)
        if new.targets and not (old_port and old_port.targets):
            flows += _flows(new, "")
    return list(dict.fromkeys(flows))


def _flows(port: ServicePort, target: str) -> list[Flow]:
    flows = [Flow(address, port.port, target) for address in (port.address, *port.outside)]
    if port.node_port:
        flows.append(Flow("", port.node_port, target))
    return flows


def cut_off(
    before: Iterable[ServicePort],
    after: Iterable[ServicePort],
    dead_before: Collection[str],
    dead: Collection[str],
) -> list[IPv4Network]:
    """The networks to which TCP must be forgotten after a step. dead: those of dead nodes.

    Twice for most nodes: when one is found dead, and again when its targets left the rules, for
    what was begun between the two.
    """
    if not dead:
        return []
    left = _addresses(before) - _addresses(after)
    return [
        network
        for network in map(IPv4Network, sorted(dead))
        if str(network) not in dead_before or any(address in network for address in left)
    ]


def _addresses(ports: Iterable[ServicePort]) -> set[IPv4Address]:
    texts = {
        target.address for port in ports if port.protocol is Protocol.TCP for target in port.targets
    }
    return set(map(IPv4Address, texts))


def targets_in(listing: str, networks: Collection[IPv4Network]) -> list[str]:
    """The targets in these networks to which any flow leads. listing: what `conntrack -L` said."""
    targets = sorted(set(_TARGET.findall(listing)))
    return [
        target for target in targets if any(IPv4Address(target) in network for network in networks)
    ]


async def forget(flows: list[Flow], service_cidr: str) -> None:
    """Delete UDP entries; none there is no error. Without conntrack(8) it is logged, and they
    time out by themselves (30 s idle, 120 s for those that talked both ways)."""
    commands = [flow.command for flow in flows]
    if len(flows) > FORGET_MAX:
        log.info("many udp flows are stale, all are forgotten", flows=len(flows))
        commands = [("conntrack", "-D", "-p", "udp", "--orig-dst", service_cidr)]
        others = [
            each for each in flows if not (each.address and is_within(each.address, service_cidr))
        ]
        commands += [flow.command for flow in others][:FORGET_MAX]
    await _run_all(commands)


async def forget_networks(networks: Collection[IPv4Network]) -> None:
    """Delete the TCP entries of services that lead into these networks."""
    if not networks:
        return
    translated = ("conntrack", "-L", "-p", "tcp", "--dst-nat")
    (listing,) = await _run_all([translated]) or [""]
    targets = await asyncio.to_thread(targets_in, listing, networks)
    if targets:
        log.info("connections to dead nodes are forgotten", targets=len(targets))
    await _run_all(
        [("conntrack", "-D", "-p", "tcp", "--dst-nat", target) for target in targets[:FORGET_MAX]]
    )


async def _run_all(commands: list[tuple[str, ...]]) -> list[str]:
    """What each printed; nothing when one could not be run."""
    printed = []
    for command in commands:
        try:
            async with asyncio.timeout(RUN_TIMEOUT_S):
                printed.append(await _run(command))
        except (OSError, TimeoutError) as error:
            log.warning("stale flows stay until they time out", why=str(error) or "timeout")
            return []
    return printed


async def _run(command: tuple[str, ...]) -> str:
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.DEVNULL
    )
    try:
        output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
    return output.decode()
