"""Put back an earlier copy of a file, of a directory, or of the disks of machines.

The cluster is used between the copy and the accident. An item that has not changed by then is no
case, because its earlier copy would prove nothing.
"""

from __future__ import annotations

import re
import secrets
import shlex
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from string import Template

from holdfast.api.objects.storage import directories
from tests.integration.drills import owned_paths
from tests.integration.drills.accidents import Accident, NoEffectError
from tests.integration.drills.drill import Drill, about_machine
from tests.integration.drills.owned_paths import DATA, VOLUMES
from tests.support.installed_cluster import FIRST
from tests.support.waiting import until

WORKER = "node-1"
"""It has the database."""
_CONTROL_DIR = f"{DATA}/control"
_HAS_STORE = rf" {DATA}(/control)? "
_CLAIM = "/api/v1/namespaces/default/persistentvolumeclaims/data-db-0"
_PERSISTENT = "/api/v1/persistentvolumes"
_WITNESS_S = 5.0
"""How much newer than the cluster's state a node's disk must be to show a rewind."""
_COPY = "/var/tmp/earlier"
_TAKE = f"""
mkdir -p {_COPY}
rsync -axR --no-specials /etc/holdfast /etc/cni /etc/systemd/system /etc/needrestart {DATA} {_COPY}
"""
_STOP_DATABASE = """
for pid in $(pidof postgres); do kill -KILL $pid || :; done
while pidof postgres; do sleep 0.05; done
"""
_LATER = Template(Path(__file__).with_name("later.yaml").read_text())
REWOUND = ("cluster/history", "cluster/pvc-*", "*later-*")
"""What may be reported once the cluster or a node has forgotten something, also a minute later."""
DATABASE = ("*/default/db*", "*/default/data-db-0")


def _use(drill: Drill, node: str) -> None:
    """Deploy an application with a volume and a route, and write a row."""
    manifest = _LATER.substitute(name=f"later-{secrets.token_hex(3)}", node=node)
    drill.cluster.holdfast("apply", "-f", "-", "--wait", "--timeout=2m", stdin=manifest)
    drill.observer.check_rows()  # This waits for the database, which the copy may have held up.
    drill.observer.write_row()


def _let_age(drill: Drill, taken_at: float) -> None:
    """Wait until a copy of the database is no longer too young to be recognized.

    The manual makes that promise from an age of about a minute, when the next time is recorded.
    """

    def used_at() -> int:
        claim = drill.observer.request("GET", _CLAIM)
        volume = drill.observer.request("GET", f"{_PERSISTENT}/{claim['spec']['volumeName']}")
        return int(volume["metadata"]["annotations"].get(directories.USED_AT, 0))

    until(lambda: used_at() > taken_at, "the volume's next record", poll_s=0.5)


class _MachineCopy:
    """A copy of everything that Holdfast has on a machine, from one moment."""

    def __init__(self, drill: Drill, machine: str) -> None:
        self._drill, self._machine = drill, machine
        self._run = partial(drill.cluster.run, machine, "sh", "-ec")
        self._changes = 0
        self._taken_at = 0.0
        self.rows: set[int] = set()
        """The rows that had been acknowledged at that moment."""

    def changed_paths(self) -> dict[str, str]:
        """Take the copy, use the cluster, and return the owned paths that differ, by pattern."""
        self._take()
        owned = owned_paths.everything(self._drill, self._machine)
        changed = self._differing("/etc") + self._differing(DATA)
        return {
            pattern: path
            for pattern, path in owned.items()
            if any(f"{each}/".startswith(f"{path}/") for each in changed)
        }

    def put_back(self, pattern: str) -> None:
        """Restore a path as a careful operator does, while the programs that use it are stopped."""
        self._take()
        if not (path := self._changed_path(pattern)):
            self._change()  # An earlier case has put it back.
            if not (path := self._changed_path(pattern)):
                raise NoEffectError
        if is_data := has_database(self._machine, pattern):
            self._drill.replace_restarted_pods()
            _let_age(self._drill, self._taken_at)
            self._drill.observer.write_row()
        if units := owned_paths.readers(self._machine, path):
            self._run(f"systemctl stop {units}")
        if is_data:
            self._run(_STOP_DATABASE)
        # The pods' mounts cannot be deleted, which is rsync's exit code 23.
        self._run(f"rsync -ax --checksum --delete {self._arguments(path)} || [ $? = 23 ]")
        self._run(owned_paths.restart_command(self._machine, path))

    def _take(self) -> None:
        if not self._drill.cluster.attempt(self._machine, "test", "-d", _COPY).returncode:
            return  # Otherwise the cluster is new, because a case has failed.
        machines, self.rows = self._drill.cluster.machines, set(self._drill.observer.rows)
        machines.pause(self._machine)
        try:
            self._run(_TAKE)
        finally:
            machines.resume(self._machine)
        self._taken_at = time.time()
        self._change()

    def _change(self) -> None:
        self._changes += 1
        holdfast = partial(self._drill.cluster.holdfast, on=self._machine)
        if self._machine == FIRST:
            settings = (
                f"{name}={100 + self._changes}" for name in ("max_pods", "change_history_hours")
            )
            holdfast("init", *(f"--set={setting}" for setting in settings))
            holdfast("certificate", "renew")
        elif self._machine != WORKER:
            holdfast("cluster", "rotate-key")
        _use(self._drill, self._machine)

    def _changed_path(self, pattern: str) -> str:
        path = owned_paths.everything(self._drill, self._machine).get(pattern)
        return path if path and self._differing(path) else ""

    def _differing(self, path: str) -> list[str]:
        """Return the files at or below a path that the copy has with other contents."""
        compare = f"rsync -rlxn --checksum --out-format=%n {self._arguments(path)} || :"
        names = self._run(compare).splitlines()
        return [str(Path(path).parent / name) for name in names if not name.endswith("/")]

    def _arguments(self, path: str) -> str:
        return shlex.join([f"{_COPY}{path}", f"{Path(path).parent}/"])


def has_database(machine: str, pattern: str) -> bool:
    """Return whether the database's files are below a path."""
    return machine == WORKER and f"{VOLUMES}/".startswith(f"{pattern}/")


def _of_paths(drill: Drill, machine: str, selected: str) -> Iterator[Accident]:
    copy = _MachineCopy(drill, machine)
    for pattern in filter(re.compile(selected).fullmatch, copy.changed_paths()):
        is_data = has_database(machine, pattern)
        yield Accident(
            f"put back {pattern} on {machine}",
            partial(copy.put_back, pattern),
            lambda: False,  # Whether a program has rewritten it says nothing about its contents.
            (*about_machine(machine), *REWOUND, *(DATABASE if is_data else ())),
            machine,
            (lambda: copy.rows) if is_data else None,
        )


def of_files(drill: Drill) -> Iterator[Accident]:
    """Put back the files and directories of the only control node, and the worker's volumes.

    The parts of the control node's directory are left to `of_member_files`. A store that is mixed
    from two moments is damaged, and only another member or a backup can replace it. A single
    volume is left out, because the manual says that Holdfast does not recognize its earlier copy.
    """
    of_worker = list(_of_paths(drill, WORKER, rf"(?!{VOLUMES}/).*"))
    of_control = list(_of_paths(drill, FIRST, rf"(?!{_CONTROL_DIR}/|{VOLUMES}/).*"))
    # A rewound cluster has forgotten how far the worker was, so these come last.
    rewinds = [accident for accident in of_control if re.search(_HAS_STORE, accident.name)]
    yield from (accident for accident in of_control if accident not in rewinds)
    yield from (*of_worker, *rewinds)


def of_member_files(drill: Drill) -> Iterator[Accident]:
    """Put back the directory of one of three control nodes, and each part of it."""
    yield from _of_paths(drill, "control-2", rf"{_CONTROL_DIR}(/.*)?")


def of_disks(drill: Drill) -> Iterator[Accident]:
    """Restore one machine from a snapshot, and all of them, from moments in both orders."""
    names = drill.cluster.names
    alone = names if len(names) == 2 else names[:1]
    for order in (*([name] for name in alone), names, names[::-1]):
        rows: set[int] = set()
        blames = [pattern for name in order for pattern in about_machine(name)]
        yield Accident(
            f"restore {', then '.join(order)} of {len(names)} machines",
            partial(_restore_disks, drill, order, rows),
            lambda: False,
            (*blames, *REWOUND, *(DATABASE if WORKER in order else ())),
            order[0],
            rows.copy if WORKER in order else None,
        )


def _restore_disks(drill: Drill, order: Sequence[str], rows: set[int]) -> None:
    if "control-2" in drill.cluster.names:  # Its disk has what no other may have received.
        drill.cluster.holdfast("member", "transfer", FIRST)
    for name in order:
        if name == WORKER:
            time.sleep(_WITNESS_S)
            rows.update(drill.observer.rows)
        drill.cluster.machines.take_snapshot(name)
        taken_at = time.time()
        _use(drill, WORKER)
        if name == WORKER:
            _let_age(drill, taken_at)
    drill.cluster.machines.restore_snapshot(*order)
