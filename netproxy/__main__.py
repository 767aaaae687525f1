"""Entry point of `holdfast netproxy`: parse the flags and run the proxy until it is signalled.

SIGTERM and SIGINT stop the program and leave its rules and routes in place. An invalid flag value
exits with code 1, and a command line that cannot be parsed with code 2.
"""

from __future__ import annotations

import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import click
import uvloop

import holdfast.system.process.logs as logs  # before whatever imports structlog
from holdfast.api.errors import ApiError
from holdfast.netproxy.config import PodRouting, ProxyMode
from holdfast.netproxy.main import NetproxyConfig, cleanup, missing, run
from holdfast.system.process import heap
from holdfast.system.process.concurrency import run_until_signal
from holdfast.system.process.flags import PATH, SETTINGS, ProgramCommand

DEFAULTS = NetproxyConfig("", Path(), Path())
"""A configuration with empty required fields, from which the flags take their defaults."""


@click.command("netproxy", cls=ProgramCommand, context_settings=SETTINGS)
@click.option(
    "--name",
    required=True,
    help='Name of the node on this machine, or "" if the machine is not a node.',
)
@click.option("--dir", type=PATH, required=True, help="Data directory of the node.")
@click.option(
    "--credentials",
    type=PATH,
    help="Directory of the node's certificate. Defaults to DIR/credentials.",
)
@click.option(
    "--node-ip",
    default="",
    help="IP address of the node, or one of each IP family with a comma. Defaults to the addresses"
    " in the Node's status.",
)
@click.option(
    "--cluster-cidr",
    default=DEFAULTS.cluster_cidr,
    show_default=True,
    help="CIDR range of the cluster's pods, or one of each IP family with a comma.",
)
@click.option(
    "--service-cidr",
    default=DEFAULTS.service_cidr,
    show_default=True,
    help="CIDR range of the cluster's Services, or one of each IP family with a comma.",
)
@click.option(
    "--dns",
    default=DEFAULTS.dns_address,
    show_default=True,
    help='Address to serve cluster DNS on. "" disables DNS.',
)
@click.option("--zone", default=DEFAULTS.zone, show_default=True, help="DNS domain of the cluster.")
@click.option(
    "--upstream", multiple=True, help="DNS server for names outside the cluster. May be repeated."
)
@click.option(
    "--proxy-mode",
    type=click.Choice([mode.value for mode in ProxyMode]),
    default=DEFAULTS.proxy_mode.value,
    show_default=True,
    help='Packet filter for Services. "auto" keeps the mode that this machine used before, and'
    " prefers nftables on a new machine.",
)
@click.option(
    "--pod-routing",
    type=click.Choice([routing.value for routing in PodRouting]),
    default=DEFAULTS.pod_routing.value,
    show_default=True,
    help='Path of unencrypted pod traffic to other nodes. "auto" uses a direct route where that'
    " works, and otherwise the vxlan tunnel.",
)
@click.option(
    "--host-address",
    multiple=True,
    help="Address of the machine that runs this node in a network namespace. It may connect to pods"
    " and Services as a node does. May be repeated.",
)
@click.option(
    "--log-level",
    default="info",
    show_default=True,
    help="Minimum level of log messages: debug, info, warning or error.",
)
@click.option(
    "--cleanup", is_flag=True, help="Remove netproxy's rules, routes and addresses, then exit."
)
@click.option(
    "--check", is_flag=True, help="Print what is missing from the kernel's packet rules, then exit."
)
def command(**given: Any) -> None:
    """Run the network proxy, which provides Service addresses, cluster DNS and pod routes."""
    flags = SimpleNamespace(**given)
    config = build_config(flags)
    try:
        logs.configure("netproxy", flags.log_level)
        if flags.check:
            lines = uvloop.run(missing(config))
            sys.stdout.writelines(f"{line}\n" for line in lines)
            return
        heap.use_one_arena()
        uvloop.run(cleanup(config) if flags.cleanup else run_until_signal(run(config)))
    except (ApiError, ValueError) as error:
        sys.stderr.write(f"error: {error}\n")
        raise click.exceptions.Exit(1) from None


def build_config(flags: SimpleNamespace) -> NetproxyConfig:
    """Return the configuration that the parsed flags specify."""
    return NetproxyConfig(
        name=flags.name,
        directory=flags.dir,
        credentials=flags.credentials or flags.dir / "credentials",
        node_ip=flags.node_ip,
        cluster_cidr=flags.cluster_cidr,
        service_cidr=flags.service_cidr,
        dns_address=flags.dns,
        zone=flags.zone,
        upstreams=tuple(flags.upstream),
        proxy_mode=ProxyMode(flags.proxy_mode),
        pod_routing=PodRouting(getattr(flags, "pod_routing", DEFAULTS.pod_routing)),
        host_addresses=tuple(flags.host_address),
    )


def main(arguments: list[str]) -> int:
    """Run the program and return its exit code."""
    return command.run(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
