"""Gathers the files of a support bundle from the cluster and from this machine.

A source that fails is noted and skipped, because a bundle is needed most when little works.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from holdfast.api import codec, kinds
from holdfast.api.errors import ApiError, Reason
from holdfast.api.local import storage_files
from holdfast.cli import programs, session
from holdfast.cli.features.support.redaction import BundleRedactor
from holdfast.cli.input import discovery
from holdfast.cli.program_table import PROGRAMS
from holdfast.runtime import traits

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.cli.session import ClusterTarget

OBJECTS_MAX = 5000
"""The most objects of one kind."""
LOG_BYTES_MAX = 4 << 20
LOG_FILES_MAX = 50
JOURNAL_LINES_MAX = 10_000
COMMAND_TIMEOUT_S = 60
_STORAGE_LOGS = ("monitors/*/*/log", "disks/*/log", "volumes/*/log")
"""Ceph's logs in a node's storage directory. The files beside them hold keys."""
_PAGE_SIZE = 250
_CLUSTER_COMMANDS = {
    "problems": "why --all-namespaces",
    "status": "cluster status",
    "members": "member list",
    "usage": "top nodes",
}
_RUNTIME_UNITS = [runtime.unit for runtime in traits.KNOWN]
_MACHINE_COMMANDS = {
    "system": "cat /etc/os-release /proc/version /proc/uptime /proc/loadavg /proc/meminfo",
    # df would wait for the mounts of replicated volumes while the pool is unavailable.
    "disks": "df --local --human-readable --output -x overlay -x tmpfs -x fuse -x fuse.ceph-fuse",
    "block-devices": "lsblk --output=NAME,TYPE,SIZE,RO,MOUNTPOINT",
    "processes": "ps -eo pid,ppid,user,stat,etime,time,rss,comm",
    "addresses": "ip address",
    "routes": "ip route show table all",
    "nftables": "nft list ruleset",
    "iptables": "iptables-save",
    "kernel": "dmesg --ctime --level=emerg,alert,crit,err,warn",
    "units": f"systemctl list-units --all holdfast* {'* '.join(_RUNTIME_UNITS)}*",
    "unit-files": "systemctl cat holdfast*",
}


class SupportCollector:
    """Collects text files in memory, and hands them out only after redaction."""

    def __init__(self, target: ClusterTarget, data_dir: Path) -> None:
        self.gaps: list[str] = []
        """One line for each thing that is missing."""
        self._target, self._data_dir = target, data_dir
        self._files: dict[str, str] = {}
        self._redactor = BundleRedactor()

    def files(self) -> Iterator[tuple[str, str]]:
        """Yield the name and the redacted text of each file."""
        gaps = "".join(f"{line}\n" for line in self.gaps)
        for name, text in sorted({**self._files, "missing.txt": gaps}.items()):
            yield name, self._redactor.redact_text(text)

    def collect_cluster(self) -> None:
        """Collect the objects and the cluster's own reports. Raises ApiError if it is down."""
        session.run(self._target, self._collect_objects)
        for name, command in _CLUSTER_COMMANDS.items():
            self._run_holdfast(f"cluster/{name}.txt", *command.split())

    def collect_machine(self, since_s: float) -> None:
        """Collect this machine's checks, state and logs."""
        self._run_holdfast("version.txt", "version")
        self._run_holdfast("check.txt", "check", f"--data-dir={self._data_dir}")
        for name, command in _MACHINE_COMMANDS.items():
            self._run(f"machine/{name}.txt", command.split())
        for unit in (*(f"holdfast-{name}" for name in (*PROGRAMS, "machine")), *_RUNTIME_UNITS):
            flags = f"--unit={unit}*", f"--since=-{since_s:.0f}s", f"--lines={JOURNAL_LINES_MAX}"
            # Without --reverse, some versions return the first lines of the period.
            self._run(f"logs/{unit}.txt", ["journalctl", "-q", "--reverse", "-oshort-iso", *flags])
        with self._noting("logs"):
            for path in sorted(self._data_dir.glob("logs/*.log"))[:LOG_FILES_MAX]:
                self._files[f"logs/{path.name}"] = _tail(path)
        with self._noting("storage logs"):
            paths = [
                path
                for pattern in _STORAGE_LOGS
                for node in ("node", "nodes/*")
                for path in self._data_dir.glob(f"{node}/{storage_files.DIRECTORY}/{pattern}")
            ]
            for path in paths[:LOG_FILES_MAX]:
                self._files[f"logs/{path.parent.relative_to(self._data_dir)}.log"] = _tail(path)

    async def _collect_objects(self, client: Client) -> None:
        await discovery.load_custom_kinds(client)
        built_in = [kind for kind in kinds.all_kinds() if kind.built and "watch" in kind.verbs]
        custom = {kind.resource: kind for kind in reversed(discovery.known_custom_kinds())}
        for kind in (*built_in, *custom.values()):
            with self._noting(kind.resource):
                try:
                    await self._list(client, kind, self._target.namespace_flag or "")
                except ApiError as error:
                    if error.reason is not Reason.FORBIDDEN or not kind.namespaced:
                        raise
                    await self._list(client, kind, self._target.namespace)

    async def _list(self, client: Client, kind: kinds.Kind, namespace: str) -> None:
        trees: list[object] = []
        token, namespace = "", namespace if kind.namespaced else ""
        for _ in range(OBJECTS_MAX // _PAGE_SIZE):
            page = await client.list(
                kind.resource, namespace, limit=_PAGE_SIZE, continue_token=token
            )
            for message in page.objects:
                if kind.resource == "secrets":
                    for key, value in message.data.items():
                        self._redactor.learn(key, value)
                trees.append(self._redactor.redact_object(codec.to_json(message, kind)))
            if not (token := page.continue_token):
                break
        else:
            self.gaps.append(f"{kind.resource}: only the first {OBJECTS_MAX:,} are included")
        if trees:
            text = json.dumps(trees, indent=1, ensure_ascii=False)
            self._files[f"objects/{kind.resource}.json"] = text

    def _run_holdfast(self, name: str, *arguments: str) -> None:
        target = self._target
        flags = {"--kubeconfig": target.kubeconfig, "--context": target.context}
        given = [f"{flag}={value}" for flag, value in flags.items() if value]
        self._run(name, programs.module_argv("holdfast.cli.main", (*arguments, *given)))

    def _run(self, name: str, argv: Sequence[str]) -> None:
        with self._noting(name):
            output = subprocess.run(
                argv,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                timeout=COMMAND_TIMEOUT_S,
                check=False,
            ).stdout
            if output:
                self._files[name] = output[:LOG_BYTES_MAX].decode(errors="replace")

    @contextlib.contextmanager
    def _noting(self, name: str) -> Iterator[None]:
        try:
            yield
        except ApiError as error:
            if error.reason in (Reason.UNAVAILABLE, Reason.NOT_LEADER, Reason.UNAUTHORIZED):
                raise
            self.gaps.append(f"{name}: {error.message}")
        except (OSError, subprocess.TimeoutExpired) as error:
            self.gaps.append(f"{name}: {error}")


def _tail(path: Path) -> str:
    """Return the last whole lines of a file. Half a line could hide a credential's beginning."""
    with path.open("rb") as file:
        if file.seek(max(file.seek(0, os.SEEK_END) - LOG_BYTES_MAX, 0)):
            file.readline()
        return file.read(LOG_BYTES_MAX).decode(errors="replace")
