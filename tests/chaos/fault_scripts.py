"""Build the root shell scripts that inject a fault on a machine and undo it.

A lasting fault first starts a systemd timer on the machine, which undoes it even if the chaos
program dies or loses contact. Every `undo` script is safe to run twice, and after a reboot.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from typing import NamedTuple

from holdfast.api.local.gateway_files import DATA_PLANE
from tests.chaos.faults import CONTROL, HAPROXY, Fault, Kind, Shape

LATE_S = 20
"""How long after a fault's planned end the fallback timer undoes it."""
DATA = "/var/lib/holdfast/control"
NODE_DATA = "/var/lib/holdfast/node"
PREFIX = "holdfast-chaos"
BALLAST = f"{DATA}/chaos-ballast"
"""The file that fills a control node's disk."""


class FaultScripts(NamedTuple):
    """The scripts for one machine. `undo` is "" if there is nothing to undo."""

    begin: str
    undo: str = ""
    reachable: bool = True
    """Whether SSH works during the fault. If not, the timer undoes it at its planned end."""


def build_scripts(
    fault: Fault, hold_s: float, number: int, addresses: Mapping[str, str]
) -> dict[str, FaultScripts]:
    """Return the scripts by machine.

    `number` identifies the fault within the run, and `addresses` has the IP address of every
    machine.
    """
    if fault.kind == Kind.CUT:
        scripts = _cut(fault, number, addresses)
    else:
        scripts = {machine: _machine_scripts(fault, hold_s) for machine in fault.machines}
    return {
        name: _with_undo_timer(script, hold_s, number) if script.undo else script
        for name, script in scripts.items()
    }


def _with_undo_timer(scripts: FaultScripts, hold_s: float, number: int) -> FaultScripts:
    """Add the fallback timer to the scripts."""
    timer = _later(f"undo-{number}", hold_s + (LATE_S if scripts.reachable else 0), scripts.undo)
    stop = f"systemctl stop {PREFIX}-undo-{number}.timer 2>/dev/null || true"
    return scripts._replace(begin=f"{timer}\n{scripts.begin}", undo=f"{scripts.undo}\n{stop}")


def _machine_scripts(fault: Fault, hold_s: float) -> FaultScripts:
    """Return the scripts for any fault other than a network partition."""
    unit = fault.unit
    match fault.kind:
        case Kind.REBOOT:
            return FaultScripts("systemctl --no-block reboot")
        case Kind.KILL if unit == HAPROXY:  # The workers exit as soon as their master is gone.
            return FaultScripts(f'kill -KILL "$(cat {NODE_DATA}/{DATA_PLANE}/master.pid)"')
        case Kind.KILL:
            return FaultScripts(f'kill -KILL "$(systemctl show --property=MainPID --value {unit})"')
        case Kind.RESTART:
            return FaultScripts(f"systemctl restart {unit}")
        case Kind.PAUSE:
            signal = "systemctl kill --signal={} " + unit
            return FaultScripts(signal.format("STOP"), signal.format("CONT"))
        case Kind.OUTAGE:
            kill_and_stop = f"systemctl kill --signal=KILL {CONTROL}; systemctl stop {CONTROL}"
            return FaultScripts(kill_and_stop, f"systemctl start {CONTROL}")
        case Kind.FILL:
            return FaultScripts(_FILL, f"rm -f {BALLAST}")
        case Kind.STALL:
            return _stall(DATA if unit == CONTROL else NODE_DATA, hold_s)
    # POWER without a power-off command: a forced reboot also loses unsynced data.
    return FaultScripts(_later("power", 0.3, "systemctl reboot --force --force"))


def _stall(directory: str, hold_s: float) -> FaultScripts:
    """Freeze the file system that holds a directory, so that every write to it blocks.

    If that is the root file system, a new login may block too. So the shell that froze it also
    thaws it.
    """
    mount = f'"$(findmnt --noheadings --first-only --output TARGET --target {directory})"'
    thaw = f"fsfreeze --unfreeze {mount} 2>/dev/null || true"
    later = f"(sleep {hold_s:.1f}; {thaw}) </dev/null >/dev/null 2>&1 &"
    return FaultScripts(f"fsfreeze --freeze {mount}\n{later}", thaw)


# fallocate is fast on any disk, and as root it also takes the reserved blocks.
_FILL = f"""at=0 step=$((1 << 40))
while [ $step -ge 4096 ]; do
    if fallocate --offset $at --length $step {BALLAST} 2>/dev/null
    then at=$((at + step)); else step=$((step / 2)); fi
done"""


def blocked_peers(fault: Fault, machines: Iterable[str]) -> dict[str, list[str]]:
    """Return, for each machine, the machines that its packets must not reach."""
    first, *rest = fault.machines
    others = rest or [name for name in machines if name != first]
    outgoing_blocked = {first: others}
    incoming_blocked = {name: [first] for name in others}
    match fault.shape:
        case Shape.MUTE:
            return outgoing_blocked
        case Shape.DEAF | Shape.ONE_WAY:
            return incoming_blocked
    return outgoing_blocked | incoming_blocked


def _cut(fault: Fault, number: int, addresses: Mapping[str, str]) -> dict[str, FaultScripts]:
    """Drop packets, including those of pods, by mapping peers to an unused MAC address.

    A peer behind a router gets a route through an unused next hop with that MAC address instead.
    This needs only iproute2, and senders time out as they would with an unplugged cable.
    """
    bogus_mac = f"02:00:00:00:{number >> 8 & 255:02x}:{number & 255:02x}"
    bogus_next_hop = f"169.254.{100 + (number >> 8) % 100}.{number & 255}"
    undo = (
        f"ip -4 route flush via {bogus_next_hop}\n"
        "ip -4 neigh show nud permanent | while read -r address _ link _ mac _; do "
        f'[ "$mac" != {bogus_mac} ] || ip neigh del "$address" dev "$link"; done'
    )
    scripts = {}
    for name, peers in blocked_peers(fault, addresses).items():
        peer_addresses = " ".join(addresses[receiver] for receiver in peers)
        is_unplugged = fault.shape == Shape.UNPLUGGED and name == fault.machines[0]
        # Unplugging covers all ARP neighbours, so it is delayed until SSH has returned.
        neighbors = ' $(ip -4 neigh show dev "$link" | cut -d " " -f 1)' if is_unplugged else ""
        begin = (
            f"link=$(ip -o route get {addresses[peers[0]]} | sed 's/.* dev \\([^ ]*\\).*/\\1/')\n"
            f"for address in {peer_addresses}{neighbors}; do hop=$address\n"
            "if ip -o route get $address | grep -q ' via '; then\n"
            f"hop={bogus_next_hop}\n"
            f'ip route replace $address via $hop dev "$link" onlink metric {number}; fi\n'
            f'ip neigh replace $hop lladdr {bogus_mac} nud permanent dev "$link"; done'
        )
        scripts[name] = FaultScripts(
            _later("cut", 0.3, begin) if is_unplugged else begin, undo, not is_unplugged
        )
    return scripts


def _later(name: str, after_s: float, text: str) -> str:
    """Return a command that starts a systemd timer to run the script `text` after `after_s`."""
    return (
        f"systemd-run --quiet --collect --unit={PREFIX}-{name} --on-active={after_s:.1f}s "
        f"--timer-property=AccuracySec=100ms /bin/sh -c {shlex.quote(text)}"
    )
