"""Make each outside program that the cluster runs forget its state, or hang."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from tests.integration.drills.accidents import Accident, NoEffectError, shell, shell_test
from tests.integration.drills.drill import Drill, about_machine
from tests.integration.drills.earlier_copies import WORKER
from tests.integration.drills.observer import DATABASE_POD
from tests.integration.drills.owned_paths import DATA
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until


class ProgramFault(NamedTuple):
    """What happens to one program."""

    program: str
    """Its name in `outside_programs.PROGRAMS`."""
    what: str
    script: str
    machine: str = WORKER
    replaces_database: bool = False
    """Whether the database's pod is then deleted, so that the program is needed."""


NOT_RUN = {
    "busybox": "It is only copied into images.",
    "nsenter": "It repairs a pod's network, and keeps no state.",
    "setpriv": "It only starts other programs.",
    "restic": "The suite data-protection interrupts it.",
    "rsync": "The suite data-protection interrupts it.",
    "ssh": "It runs only for restic.",
    "wg": "The drills' machines do not encrypt their traffic.",
    "wireguard-go": "The suite networks kills it.",
}
"""The outside programs that have no case, and why."""

_CONTAINERD = "/var/lib/containerd"
_WHILE_STOPPED = "systemctl stop containerd; {}; systemctl start containerd"
_SHIMS = "$(pidof containerd-shim-runc-v2)"
_RESTART_NODE = "systemctl restart --no-block holdfast-node holdfast-netproxy"
_FLUSH_IPTABLES = "for t in filter nat mangle raw; do iptables -t $t -F; iptables -t $t -X; done"
_FLUSH_NFTABLES = """/opt/holdfast/current/bin/python3 -c '
import ctypes
nft = ctypes.CDLL("libnftables.so.1")
nft.nft_ctx_new.restype = ctypes.c_void_p
context = ctypes.c_void_p(nft.nft_ctx_new(0))
raise SystemExit(nft.nft_run_cmd_from_buffer(context, b"flush ruleset"))'"""
_CLEAR_RUN = "find /run/containerd -xdev ! -type d -delete; systemctl restart containerd"
_DELETE_METADATA = _WHILE_STOPPED.format(f"rm {_CONTAINERD}/*.metadata.*/meta.db")
_DELETE_CONTENT = _WHILE_STOPPED.format(f"rm -r {_CONTAINERD}/*.content.*/blobs")
_DELETE_SANDBOXES = _WHILE_STOPPED.format(f"rm -r {_CONTAINERD}/io.containerd.grpc.v1.cri/*")
_FLUSH_ROUTES = "ip route | grep -v 'proto kernel' | while read -r to _; do ip route del $to; done"
_FORGETTING = (
    ProgramFault("containerd", "its running tasks", _CLEAR_RUN),
    ProgramFault("containerd", "its database", _DELETE_METADATA),
    ProgramFault("containerd", "its images' layers", _DELETE_CONTENT, replaces_database=True),
    ProgramFault("containerd", "its containers' statuses", _DELETE_SANDBOXES),
    ProgramFault("containerd", "its shims", f"kill -KILL {_SHIMS}"),
    ProgramFault("runc", "its containers", "rm -r /run/containerd/runc/*", replaces_database=True),
    ProgramFault("CNI plugins", "their addresses", f"rm -r {DATA}/node/cni/*"),
    ProgramFault("CNI plugins", "their results", "rm -r /var/lib/cni/*", FIRST),
    ProgramFault("iptables", "all rules", _FLUSH_IPTABLES, FIRST),
    ProgramFault("nftables", "all rules", _FLUSH_NFTABLES, FIRST),
    ProgramFault("conntrack", "all connections", "conntrack --flush", FIRST),
    ProgramFault("ip", "all routes and neighbors", f"{_FLUSH_ROUTES}; ip neighbor flush all"),
    ProgramFault("ip", "to forward", "sysctl net.ipv4.ip_forward=0"),
    ProgramFault("haproxy", "everything", "kill -KILL $(pidof haproxy)", FIRST),
    ProgramFault("haproxy", "its sockets", f"find {DATA}/node/gateway -type s -delete", FIRST),
    ProgramFault("systemd", "its memory", "systemctl daemon-reexec", FIRST),
)
_STOPPED = (
    ProgramFault("containerd", "", "$(systemctl show -P MainPID containerd)"),
    ProgramFault("containerd", "in its shims", _SHIMS, replaces_database=True),
    ProgramFault("haproxy", "", "$(pidof haproxy)", FIRST),
    ProgramFault("systemd", "in its journal", "$(pidof systemd-journald)", FIRST),
    ProgramFault("systemd", "in its bus", "$(pidof dbus-daemon)"),
)
"""Here a script is the list of the processes to stop."""


class HangingCall(NamedTuple):
    """A short-lived program, of which the next call never returns."""

    fault: ProgramFault
    """Its script makes Holdfast call the program."""
    path: str
    arguments: str = "*"
    """A shell pattern for the call, which begins with $CNI_COMMAND."""


_HANGING_CALLS = (
    HangingCall(ProgramFault("runc", "", ":", WORKER, True), "/usr/sbin/runc", "*\\ create\\ *"),
    HangingCall(ProgramFault("CNI plugins", "", ":", WORKER, True), "/usr/lib/cni/bridge", "ADD*"),
    HangingCall(ProgramFault("iptables", "", _FLUSH_IPTABLES, FIRST), "/usr/sbin/iptables-restore"),
    HangingCall(ProgramFault("conntrack", "", _RESTART_NODE), "/usr/sbin/conntrack"),
    HangingCall(ProgramFault("ip", "", _RESTART_NODE), "/usr/bin/ip"),
    HangingCall(
        ProgramFault("haproxy", "at its start", "kill -KILL $(pidof haproxy)", FIRST),
        "/opt/holdfast/current/libexec/haproxy",
        "*\\ -W*",
    ),
)
_HUNG = "/dev/shm/hung"  # Even the hardened units can write there.
_HOOK = """#!/bin/bash
case "$CNI_COMMAND $*" in {arguments})
    mkdir {hung} 2>/dev/null && echo $$ >{hung}/pid && exec sleep 3600
esac
"""
_WRAP = """
mv "$1" "$1.real"
cat >"$1"
chmod 755 "$1"
if [ "$(head -c 2 "$1.real")" = '#!' ]; then cat "$1.real"
else echo 'exec -a "$0" "$0.real" "$@"'; fi >>"$1"
"""
_CALL_S = 15.0
PROGRAMS = {fault.program for fault in (*_FORGETTING, *_STOPPED)}
"""The outside programs that have a case."""


def _accident(
    drill: Drill,
    verb: str,
    fault: ProgramFault,
    cause: Callable[[], object],
    is_back: Callable[[], bool] = lambda: False,
    clean_up: Callable[[], object] = lambda: None,
) -> Accident:
    served = ("cluster/gateway*",) if fault.machine == FIRST else ("*/default/db*",)
    served += ("*/default/web*",) if fault.program == "containerd" else ()
    name = f"make {fault.program} {verb} {fault.what}".strip()
    blames = (*about_machine(fault.machine), *served)
    return Accident(name, cause, is_back, blames, fault.machine, clean_up=clean_up)


def _cause(drill: Drill, fault: ProgramFault, script: str) -> None:
    if fault.program == "containerd":
        drill.replace_restarted_pods()
    shell(drill, fault.machine, script)()
    if fault.replaces_database:
        drill.observer.request("DELETE", f"{DATABASE_POD}?gracePeriodSeconds=5")


def forgetting(drill: Drill) -> Iterator[Accident]:
    """Take from each program what it remembers."""
    for fault in _FORGETTING:
        yield _accident(drill, "forget", fault, partial(_cause, drill, fault, fault.script))


def hanging(drill: Drill) -> Iterator[Accident]:
    """Stop each daemon with SIGSTOP, and let one call of each other program last forever."""
    for fault in _STOPPED:
        stop = f"echo {fault.script} >/run/stopped; kill -STOP $(cat /run/stopped)"
        is_stopped = 'ps -o state= -p "$(cat /run/stopped)" | grep -q T'
        yield _accident(
            drill,
            "hang",
            fault,
            partial(_cause, drill, fault, stop),
            shell_test(drill, fault.machine, f"! {is_stopped}"),
            shell(drill, fault.machine, "kill -CONT $(cat /run/stopped) || :"),
        )
    for call in _HANGING_CALLS:
        yield _accident(
            drill,
            "hang",
            call.fault,
            partial(_hang_once, drill, call),
            shell_test(drill, call.fault.machine, f"! kill -0 $(cat {_HUNG}/pid)"),
            partial(_unwrap, drill, call),
        )


def _hang_once(drill: Drill, call: HangingCall) -> None:
    machine = call.fault.machine
    hook = _HOOK.format(arguments=call.arguments, hung=_HUNG)
    drill.cluster.run(machine, "sh", "-ec", _WRAP, "sh", call.path, stdin=hook)
    _cause(drill, call.fault, call.fault.script)
    try:
        until(shell_test(drill, machine, f"test -s {_HUNG}/pid"), "a call", _CALL_S)
    except AssertionError:
        _unwrap(drill, call)
        raise NoEffectError from None


def _unwrap(drill: Drill, call: HangingCall) -> None:
    script = f"mv {call.path}.real {call.path}; kill $(cat {_HUNG}/pid) || :; rm -rf {_HUNG}"
    shell(drill, call.fault.machine, script)()
