"""The outside programs that Holdfast runs, their minimum versions, and what needs each of them.

The package's dependencies, the checks and the manual's table are derived from this table.
`installed_programs` finds the programs on a machine.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from typing import NamedTuple

PLAIN_OCI_RUNTIMES = ("runc", "crun", "nvidia")
"""The OCI runtimes that confine a container no more than that of a node does."""
INSTALL_COMMAND = "apt-get install --no-remove --no-install-recommends"
"""The command to advise. Without these options, apt may remove Docker or install a kernel."""
HAPROXY_UPDATE_ADVICE = (
    "build a new package with `bin/package` and pass it to `holdfast upgrade`, or run"
    " `bin/update-haproxy` if Holdfast runs from a clone"
)
"""How to get the included HAProxy, or a newer one."""


class OutsideProgram(NamedTuple):
    """A program or library of the operating system that Holdfast uses."""

    name: str
    package: str
    """The Debian package that provides it."""
    needed_for: str
    """The features that need it, as a plural noun phrase."""
    minimum: str = ""
    """The oldest version that works, or "" if any does."""
    minimum_for: str = ""
    """What Holdfast uses that sets the minimum."""
    is_optional: bool = False
    """Whether a machine can run pods and Services without it."""
    on_control: bool = False
    """Whether control nodes use it too. Nodes use all programs."""
    is_shipped: bool = False
    """Whether Holdfast's package has a copy, for machines whose own is missing or too old."""
    paths: tuple[str, ...] = ()
    """Patterns for its file. If there are none, `name` is looked up in PATH."""
    version_arguments: tuple[str, ...] | None = ("--version",)
    """The arguments that make it print its version, or None if only dpkg knows the version."""
    recommended: str = ""
    """The oldest version without known limits, or "" if that is the minimum."""
    limits: str = ""
    """What goes wrong with the versions between the minimum and the recommended one."""
    tested_series: tuple[str, ...] = ()
    """Series such as "3.0", if Holdfast uses features that only its own tests vouch for."""
    untested_limits: str = ""
    """What is worse with the other series, with which Holdfast avoids those features."""

    def is_untested(self, version: str) -> bool:
        """Return whether a version is known to be outside the tested series."""
        series = tuple(map(_numbers, self.tested_series))
        return bool(series) and _numbers(version)[:2] not in (*series, ())

    def is_second_choice(self, version: str) -> bool:
        """Return whether a version works only with limits."""
        return self.is_limited(version) or self.is_untested(version)

    def is_limited(self, version: str) -> bool:
        """Return whether a version is known to be below the recommended one."""
        return () < _numbers(version) < _numbers(self.recommended)

    def is_too_old(self, version: str) -> bool:
        """Return whether a version is below the minimum. An unknown version is accepted."""
        return () < _numbers(version) < self.minimum_numbers

    @property
    def minimum_numbers(self) -> tuple[int, ...]:
        """Return the minimum version as numbers, such as (1, 6)."""
        return _numbers(self.minimum)


CONTAINERD = OutsideProgram("containerd", "containerd", "pods", "1.6", "CRI v1")
RUNTIME_MINIMUM = CONTAINERD.minimum
RUNTIME_ROOT = "/var/lib/containerd"
"""Where the runtime of an installed machine keeps images and the files of containers."""
RUNTIME_SOCKETS = ("containerd.sock", "crio.sock")
"""The file names of the supported runtimes' sockets."""
HAPROXY = OutsideProgram(
    "haproxy",
    "haproxy",
    "Ingresses and Gateways",
    "2.6",
    "The oldest long-term release with `set-var-fmt`",
    is_optional=True,
    is_shipped=True,
    version_arguments=("-v",),
    recommended="3.0",
    limits="a cut-off response without Content-Length can look complete over HTTP/2, a chunked body"
    " can stall, a pod may not learn that a visitor has left, and a browser can repeat a POST whose"
    " pod dies",
    tested_series=("2.6", "3.0"),
    untested_limits="each POST or gRPC call to an HTTP/2 pod takes a new connection, requests over"
    " HTTP/2 cost more CPU time, some errors have no page, and from 3.3 on"
    " the gateway does not start",
)
RESTIC = OutsideProgram(
    "restic",
    "restic",
    "backups to a repository",
    "0.14",
    "Repository format 2",
    is_optional=True,
    on_control=True,
    is_shipped=True,
    version_arguments=("version",),
)
RSYNC = OutsideProgram(
    "rsync", "rsync", "volume moves", "3.2.3", "The receiver's protocol options", is_optional=True
)
SSH = OutsideProgram(
    "ssh",
    "openssh-client",
    "backups over SFTP",
    is_optional=True,
    on_control=True,
    version_arguments=("-V",),
)
WG = OutsideProgram(
    "wg",
    "wireguard-tools",
    "encrypted paths and nodes behind NAT",
    is_optional=True,
    is_shipped=True,  # Its package recommends a kernel.
)
WIREGUARD_GO = OutsideProgram(
    "wireguard-go",
    "wireguard-go",
    "encrypted paths on kernels without WireGuard",
    is_optional=True,
    version_arguments=None,
)
SYSTEMD = OutsideProgram(
    "systemd",
    "systemd",
    "the units of an installed cluster",
    "247",
    "`ProtectProc=`",
    on_control=True,
    paths=("/usr/bin/systemctl", "/bin/systemctl"),
)
CEPH = OutsideProgram(
    "Ceph",
    "ceph-common",
    "replicated volumes",
    "16.2",
    "`osd blocklist`, and encrypted connections for the kernel's clients",
    is_optional=True,
    paths=("/usr/bin/rbd", "/usr/local/bin/rbd"),
)
"""It is not in `PROGRAMS`, because the storage daemon installs it once the cluster has a pool."""
PROGRAMS = (
    CONTAINERD,
    OutsideProgram("runc", "runc", "pods", "1.0", "cgroup v2"),
    OutsideProgram(
        "CNI plugins",
        "containernetworking-plugins",
        "pods",
        "0.8",
        "Version 0.4.0 of the CNI specification",
        paths=("/usr/lib/cni/bridge", "/opt/cni/bin/bridge"),
        version_arguments=None,
    ),
    OutsideProgram("iptables", "iptables", "pods and Services", "1.8", "The format of saved rules"),
    OutsideProgram(
        "nftables",
        "libnftables1",
        "NetworkPolicies, encrypted paths and Services in nftables mode",
        "0.9.4",
        "Maps that `typeof` declares",
        is_optional=True,
        paths=("/usr/lib*/libnftables.so.1", "/usr/lib/*-linux-gnu/libnftables.so.1"),
        version_arguments=None,
    ),
    OutsideProgram("conntrack", "conntrack", "Services"),
    OutsideProgram(
        "busybox",
        "busybox-static",
        "pods",
        is_shipped=True,  # Installing its package would remove the package busybox.
        paths=("/bin/busybox",),
        version_arguments=("--help",),
    ),
    OutsideProgram("ip", "iproute2", "pods", version_arguments=None),
    OutsideProgram("nsenter", "util-linux", "pods"),
    OutsideProgram(
        "setpriv",
        "util-linux",
        "API workers, backups and volume moves",
        "2.33",
        "`--pdeathsig`",
        is_optional=True,
        on_control=True,
    ),
    SYSTEMD,
    HAPROXY,
    RESTIC,
    RSYNC,
    SSH,
    WG,
    WIREGUARD_GO,
)
BY_NAME = {program.name: program for program in PROGRAMS}


class InstalledProgram(NamedTuple):
    """What a machine has of an outside program."""

    program: OutsideProgram
    path: str = ""
    """The file that Holdfast uses, or "" if the program is not installed."""
    version: str = ""
    """Its version, or "" if that is unknown."""

    @property
    def problem(self) -> str:
        """Return why the program cannot be used and what that affects, or "" if it can be."""
        program = self.program
        if self.path and not program.is_too_old(self.version):
            return ""
        state = f"{self.version} is too old" if self.path else "is not installed"
        return f"{program.name} {state}, so {program.needed_for} are unavailable"

    @property
    def error(self) -> str:
        """Return the problem and its cure as one sentence, or "" if the program can be used."""
        return self.problem and f"{self.problem}: {self.cure}"

    @property
    def cure(self) -> str:
        """Return the step that solves `problem`."""
        program = self.program
        minimum = f" {program.minimum} or newer" if program.minimum else ""
        shipped = ", or Holdfast's Debian package, which includes it" if program.is_shipped else ""
        return f"install the package {program.package}{minimum}{shipped}"


def used_by(*, is_node: bool) -> list[OutsideProgram]:
    """Return the programs that a node uses, or those of a machine that is only a control node."""
    return [program for program in PROGRAMS if is_node or program.on_control]


def version_in(output: str) -> str:
    """Return the version in the first line that a program or dpkg prints, or ""."""
    match = re.search(r"(?:^|[ _])(?:v|\d+:)?(\d+(?:\.\d+)+|\d+(?= \())", output.partition("\n")[0])
    return match[1] if match else ""


def _numbers(version: str) -> tuple[int, ...]:
    match = re.match(r"v?(\d{1,9}(?:\.\d{1,9})*)", version)
    return tuple(map(int, match[1].split("."))) if match else ()


def is_old_runtime(runtime: str) -> bool:
    """Return whether a Node's `containerRuntimeVersion` is below that runtime's minimum."""
    name, _, version = runtime.partition("://")
    return name == CONTAINERD.name and CONTAINERD.is_too_old(version)
