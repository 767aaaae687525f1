"""The table of the long-running programs that make up a cluster.

The `holdfast` command, the supervisor of `holdfast up` and `holdfast check` all read this table.
The Ansible collection, the import rules and the packaging cannot import it, so a tidy test
compares them with it.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple

from holdfast.api.local import gateway_files, storage_files


class MachineRole(StrEnum):
    """The role that a machine has in a cluster."""

    CONTROL = "control"
    NODE = "node"


class ProgramSpec(NamedTuple):
    """A program that runs as `holdfast NAME`, from the package `holdfast.NAME`.

    `holdfast up` starts each program with the node role once per node, after the node agent, with
    the flags `--name NODE --dir DIR`.
    """

    name: str
    summary: str
    """The program's line in `holdfast --help`."""
    role: MachineRole = MachineRole.NODE
    """The role of the machines that run the program."""
    dir_flag: str = "--dir"
    """The flag that names the program's data directory."""
    joined_marker: str = "credentials"
    """The entry of the data directory that exists once the machine has joined a cluster."""
    takes_network_flags: bool = False
    """Whether `holdfast up` also passes --node-ip, --cluster-cidr, --service-cidr and --dns."""
    on_demand: bool = False
    """Whether the program runs only while its `joined_marker` exists."""


CONTROL = ProgramSpec(
    "control",
    "Run a control node: store, API server, controllers and scheduler.",
    role=MachineRole.CONTROL,
    dir_flag="--data-dir",
    joined_marker="authority",
)
NODE = ProgramSpec("node", "Run the node agent, which runs this machine's pods.")
GATEWAY = ProgramSpec(
    "gateway",
    "Run the gateway, which serves Ingresses and Gateways with HAProxy.",
    joined_marker=gateway_files.CERTIFICATE,
    on_demand=True,
)
STORAGED = ProgramSpec(
    "storaged",
    "Run the storage daemon, which serves replicated volumes with Ceph.",
    joined_marker=storage_files.MARKER,
    on_demand=True,
)

PROGRAMS: dict[str, ProgramSpec] = {
    program.name: program
    for program in (
        CONTROL,
        NODE,
        ProgramSpec(
            "netproxy",
            "Run the network proxy: Service addresses, cluster DNS and pod routes.",
            takes_network_flags=True,
        ),
        GATEWAY,
        STORAGED,
    )
}

RUNTIME = "runtime"
"""The package through which `holdfast up` starts the runtime. It is not in the table, because it
has no subcommand, and installed machines use their distribution's runtime."""


def names_with_role(role: MachineRole) -> tuple[str, ...]:
    """Return the names of the programs that run on machines with this role."""
    return tuple(name for name, program in PROGRAMS.items() if program.role is role)
