"""Send the DNS queries for one of a pod's loopback addresses to a server outside the pod.

The kernel translates the address in the pod's own network namespace. The queries then leave the pod
like any others, so the node's rules and NetworkPolicies apply as usual. Port 53 stays free for a
DNS server in the pod.
"""

from __future__ import annotations

import asyncio
import subprocess
from pathlib import Path

from holdfast.runtime.interface import ContainerRuntimeError, RuntimeErrorCode
from holdfast.runtime.specs import DnsRedirect
from holdfast.system.process import subprocesses

COMMAND_S = 10.0


async def redirect(namespace: Path, wanted: DnsRedirect) -> None:
    """Set up a network namespace. A repetition does no harm. Raises ContainerRuntimeError."""
    try:
        await asyncio.to_thread(_redirect, namespace, wanted)
    except (OSError, subprocess.SubprocessError) as error:
        raise ContainerRuntimeError(RuntimeErrorCode.FAILED, str(error)) from None


def _redirect(namespace: Path, wanted: DnsRedirect) -> None:
    def run(*argv: str, stdin: str = "") -> None:
        enter = ("nsenter", f"--net={namespace}", "--")
        subprocesses.output_of(*enter, *argv, stdin=stdin, timeout_s=COMMAND_S)

    # A packet from a loopback address could leave only with route_localnet, which would open the
    # pod's loopback servers to its neighbors. This route gives it the pod's address instead.
    run("ip", "route", "replace", "local", wanted.address, "dev", "lo", "src", wanted.source)
    rules = (
        f"-A OUTPUT -d {wanted.address} -p {protocol} --dport 53"
        f" -j DNAT --to-destination {wanted.server}"
        for protocol in ("udp", "tcp")
    )
    run("iptables-restore", "--noflush", "--wait", stdin="\n".join(("*nat", *rules, "COMMIT\n")))
