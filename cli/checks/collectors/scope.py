"""Determine what `holdfast check` examines: the local programs and the cluster to connect to.

For a cluster of `holdfast up`, the programs follow from the settings in its data directory.
Otherwise they are the ones that run in this network namespace or have credentials in the data
directory.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path

from holdfast.api import kubeconfig
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.cli.cluster import plan, processes
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.cluster.settings import LocalClusterSettings
from holdfast.cli.program_table import PROGRAMS, MachineRole
from holdfast.cli.session import CONTROL_UNIT, LOCAL_KUBECONFIG, ClusterTarget
from holdfast.system.files import atomic_files

ROLES = {name: program.role for name, program in PROGRAMS.items()}


@dataclass(frozen=True, slots=True)
class LocalProgram:
    """One of the cluster's programs on this machine."""

    name: str
    """The name of this instance, such as "netproxy-node-1"."""
    program: str
    """The program that it runs, such as "netproxy"."""
    directory: Path
    pid: int | None = None
    """None if the program is not running."""
    argv: tuple[str, ...] = ()
    """The command line of the running process."""


@dataclass(frozen=True, slots=True)
class CheckScope:
    """The machine and the cluster that one run of `holdfast check` examines."""

    settings: LocalClusterSettings
    """The settings of the existing or planned cluster."""
    roles: frozenset[MachineRole] = frozenset()
    preflight: bool = False
    """Whether this is a preflight check, before installation."""
    up: bool = False
    """Whether `holdfast up` runs, or will run, the whole cluster on this machine."""
    programs: tuple[LocalProgram, ...] = ()
    access_error: str = ""
    """Why this user cannot see the local programs, or "" if they can."""
    endpoint: Endpoint | None = None
    """How to reach the cluster, or None if no cluster is known."""
    kubeconfigs: tuple[Path, ...] = ()
    """The files that `endpoint` was loaded from."""
    impersonation: tuple[tuple[str, str], ...] = ()
    """The impersonation metadata of `--as`, sent with the requests that read the cluster."""
    kubeconfig_error: str = ""
    """Why the kubeconfig that this machine's control node writes is unusable, or ""."""

    @property
    def is_installed(self) -> bool:
        """Whether this machine has Holdfast's units, even if their data is missing."""
        is_default = self.settings.data_dir == settings_module.DATA_DIR and not self.up
        return is_default and any(CONTROL_UNIT.parent.glob("holdfast-*.service"))

    def instances_of(self, *programs: str) -> list[LocalProgram]:
        """Return the local instances of these programs."""
        return [instance for instance in self.programs if instance.program in programs]


def local_scope(data_dir: Path) -> CheckScope:
    """Return the scope of this machine. Raises ApiError if `data_dir` has invalid settings."""
    try:
        settings = settings_module.load(data_dir)
        instances = _up_programs(settings) if settings else tuple(_standalone_programs(data_dir))
    except ApiError as error:
        if error.reason is not Reason.FORBIDDEN:
            raise
        return CheckScope(LocalClusterSettings(data_dir), access_error=error.message)
    except PermissionError as error:
        return CheckScope(
            LocalClusterSettings(data_dir),
            access_error=f"only root may read {error.filename}: use sudo",
        )
    roles = frozenset(ROLES[instance.program] for instance in instances)
    if settings and settings.hollow:
        roles = frozenset({MachineRole.CONTROL})
    return CheckScope(
        settings or LocalClusterSettings(data_dir),
        roles,
        up=settings is not None,
        programs=instances,
    )


def _up_programs(settings: LocalClusterSettings) -> tuple[LocalProgram, ...]:
    """Return the programs of a `holdfast up` cluster, matching processes by their arguments."""
    command_lines = list(processes.command_lines())
    instances = []
    for planned in plan.processes(settings):
        if planned.program not in ROLES:
            continue
        if planned.demand_marker and not planned.demand_marker.exists():
            continue
        matching = (
            (pid, argv)
            for pid, argv in command_lines
            if argv[-len(planned.arguments) :] == planned.arguments
        )
        pid, argv = next(matching, (None, ()))
        flag = PROGRAMS[planned.program].dir_flag
        directory = Path(processes.flag_value(planned.arguments, flag))
        instances.append(LocalProgram(planned.name, planned.program, directory, pid, argv))
    return tuple(instances)


def _standalone_programs(data_dir: Path) -> Iterator[LocalProgram]:
    """Yield the programs that systemd or a user starts.

    If `data_dir` is the default, running programs are included whatever their directory.
    Otherwise only those under `data_dir` are.
    """
    network, is_default_dir = processes.network_of(), data_dir == settings_module.DATA_DIR
    running = set()
    for process in processes.list_running():
        if process.name not in ROLES or process.network != network or process.data_dir is not None:
            continue
        if is_default_dir or process.path.is_relative_to(data_dir):
            running.add(process.name)
            yield LocalProgram(process.name, process.name, process.path, process.pid, process.argv)
    for name, program in PROGRAMS.items():
        directory = data_dir / program.role  # The programs of one role share a directory.
        if name not in running and (directory / program.joined_marker).exists():
            yield LocalProgram(name, name, directory)


def with_cluster(scope: CheckScope, target: ClusterTarget) -> CheckScope:
    """Add the kubeconfig's cluster to the scope.

    An unusable kubeconfig raises ApiError only if the user selected it. The default one may belong
    to another tool, and damage to this machine's own must not keep the machine from being checked.
    """
    files = tuple(path for path in target.files if path.exists())
    is_configured = (
        target.kubeconfig
        or target.context
        or (target.server, target.token, target.impersonation) != (None, None, ())
        or os.environ.get("KUBECONFIG")
    )
    is_local = LOCAL_KUBECONFIG in files
    if is_local and not is_configured and (damage := _damage_of(LOCAL_KUBECONFIG)):
        return replace(scope, kubeconfig_error=damage)
    is_required = is_configured or is_local
    try:
        endpoint = target.endpoint if is_required else kubeconfig.load(files or target.files)
    except ApiError:
        if is_required:
            raise
        return scope
    return replace(scope, endpoint=endpoint, kubeconfigs=files, impersonation=target.impersonation)


def _damage_of(path: Path) -> str:
    """Return why a control node's kubeconfig lacks the administrator's credentials, or ""."""
    if atomic_files.is_lost(path):
        return f"{path} is empty"
    try:
        kubeconfig.load_admin(path)
    except ApiError as error:
        return error.message
    return ""
