"""Create and control a set of test machines, whose state lives in one directory.

The machines are systemd-nspawn containers on a private network (`Lan`), and a `Boot` controls the
processes of one. `set.json` lists the members and is written before anything is created, so `down`
also works after a crash. Running state is always read from the kernel. Several processes can use a
set at once, and membership changes take a lock.
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import json
import os
import re
import shutil
import subprocess
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from holdfast.system.packages.outside_programs import INSTALL_COMMAND
from tests.machines import disks, images, inventories, loop_devices
from tests.machines.boots import Boot
from tests.machines.inventories import Member
from tests.machines.lans import Lan
from tests.support.waiting import until

MEMBERS_MAX = 100
COMMAND_S = 120.0
JOURNALS = Path(__file__).parents[2] / "machine-journals"
"""Where the journals of a failed test outlast its machines."""
PACKAGES = {
    "debootstrap": "debootstrap",
    "systemd-nspawn": "systemd-container",
    "ssh": "openssh-client",
    "nft": "nftables",
    "ip": "iproute2",
}
"""The required programs, and the Debian packages that provide them."""
PRIORITY_WEIGHT = 100
"""The highest CPU weight of cgroup v2, as a number of ordinary processes."""
STORAGE_LOOP_DEVICES = 8
_DEVICES = "etc/tmpfiles.d/devices.conf"
"""The device files that a machine creates at each boot."""
_SAVED = "saved"
_SNAPSHOTS = "snapshots"
_FUSE = "c /dev/fuse 0666 - - - 10:229\n"


class MachineSystem(NamedTuple):
    """What the machines of a set start with."""

    suite: str = "bookworm"
    """The Debian release."""
    prepared: bool = False
    """Whether the dependencies of Holdfast's package are installed."""
    storage: bool = False
    """Whether they have loop devices for replicated volumes and, if they are `prepared`, Ceph."""
    installed: bool = False
    """Whether they are prepared and also have the package, for tests that only need it to exist."""

    def image(self) -> Path:
        """Return the root file system that the machines share, building it if necessary."""
        if self.installed:
            return images.installed_image(self.suite, self.storage)
        if self.prepared:
            return images.prepared_image(self.suite, self.storage)
        return images.image(self.suite)


_BARE = MachineSystem()


class Machines:
    """An existing set of machines. Use `up` to create one."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        if not self._file.exists():
            raise RuntimeError(f"there are no machines in {directory}: `up` creates them")
        content = json.loads(self._file.read_text())
        origin = Path(content.get("origin", self.directory))
        self.lan = Lan(self.directory, content.get("networks", 1), origin)

    @property
    def inventory(self) -> Path:
        return self.directory / "inventory.yaml"

    @property
    def members(self) -> list[Member]:
        """Return the members in the order in which they were added."""
        entries = json.loads(self._file.read_text())["members"]
        return [
            Member(entry["name"], entry["address"], tuple(entry["groups"])) for entry in entries
        ]

    @property
    def image(self) -> Path:
        """Return the system from which the machines boot."""
        return Path(json.loads(self._file.read_text())["image"])

    def root(self, name: str) -> Path:
        """Return where the host sees a running machine's /, without the mounts below it."""
        return self._disk(name).root

    def add(self, control: int = 0, nodes: int = 0, same: bool = False) -> list[str]:
        """Boot `control` more control nodes and `nodes` more worker nodes. Return their names.

        With `same`, the control nodes also run pods.
        """
        with self._locked():
            old = self.members
            new = self._new_members(old, control, nodes, same)
            self._write([*old, *new])
            for member in new:
                disk = self._disk(member.name)
                disk.make()
                disk.attach()
                inventories.give_identity(disk.root, self.directory, member)
                disk.sync()
            self._boot(new)
            inventories.write(self.directory, self.lan, [*old, *new])
        return [member.name for member in new]

    def clone(self, name: str) -> str:
        """Boot a copy of a running machine's disk at a new address, and return the copy's name."""
        with self._locked():
            (copy,) = self._new_members(self.members, 0, 1, colocated=False)
            self._write([*self.members, copy])
            self._disk(name).copy_to(self._disk(copy.name))
        self.power_on(copy.name)
        return copy.name

    def change_address(self, name: str, address: str) -> None:
        """Give a running machine another address in its subnet, as a DHCP server may."""
        with self._locked():
            members = {member.name: member for member in self.members}
            for verb, changed in (("delete", members[name].address), ("add", address)):
                self.lan.namespace(name).ip("address", verb, f"{changed}/24", "dev", "eth0")
            hosts = self.directory / "known_hosts"
            hosts.write_text(hosts.read_text().replace(f"{members[name].address} ", f"{address} "))
            members[name] = dataclasses.replace(members[name], address=address)
            self._write([*members.values()])
            inventories.write(self.directory, self.lan, self.members)

    def save(self) -> None:
        """Shut all machines down, and keep their disks and addresses for `restore`."""
        for member in reversed(self.members):
            subprocess.run([*self.entering(member.name), "systemctl", "poweroff"], check=False)
        until(lambda: not any(self.on(member.name) for member in self.members), "shutdown", 300, 1)
        for member in self.members:
            self._clear(member.name)
            self._disk(member.name).copy_to(self._saved_disk(member.name))
        for name in ("known_hosts", self._file.name):
            shutil.copy(self.directory / name, self.directory / _SAVED)

    def export(self, target: Path) -> None:
        """Move what `save` has kept, and the set's files, to a new directory for `imported`."""
        unfinished = target.with_name(f"{target.name}.unfinished")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir(parents=True)
        for file in filter(Path.is_file, self.directory.iterdir()):
            shutil.copy(file, unfinished)
        subprocess.run(["mv", self.directory / _SAVED, unfinished], check=True)
        shutil.rmtree(target, ignore_errors=True)
        unfinished.rename(target)

    def take_snapshot(self, name: str, label: str = "snapshot") -> None:
        """Copy a machine's disk as a provider does. If it runs, its writes wait meanwhile."""
        self._disk(*self._check([name])).copy_to(self._snapshot(name, label))

    def restore_snapshot(self, *names: str, label: str = "snapshot") -> None:
        """Cut the power of machines, and boot them from what `take_snapshot` has copied."""
        self.power_off(*names)
        for name in names:
            self._snapshot(name, label).copy_to(self._disk(name))
        self.power_on(*names)

    def restore(self, edit: Callable[[Path], None] = lambda _: None) -> None:
        """Boot the machines as they were at `save`. `edit` gets the root of each before that."""
        self.power_off(*(member.name for member in self.members))
        for folder in self._machines_dir.iterdir():
            shutil.rmtree(folder)
        shutil.rmtree(self.directory / _SNAPSHOTS, ignore_errors=True)
        for name in ("known_hosts", self._file.name):
            shutil.copy(self.directory / _SAVED / name, self.directory)
        inventories.write(self.directory, self.lan, self.members)
        for member in self.members:
            self._saved_disk(member.name).copy_to(disk := self._disk(member.name))
            disk.attach()
            edit(disk.root)
            disk.sync()
        self._boot(self.members)

    def add_loop_devices(self, name: str, count: int) -> None:
        """Give a running machine `count` loop devices, which last until it loses power."""
        self._declare_loop_devices(name, count)
        self.run(name, "systemd-tmpfiles", "--create", f"/{_DEVICES}")

    def power_off(self, *names: str) -> None:
        """Cut the power, which silences the network and loses unsynced writes."""
        for name in self._check(names):
            self.lan.unplug(name)
            self._disk(name).lose_power()
        for name in names:
            self._clear(name)

    def power_on(self, *names: str, edit: Callable[[Path], None] = lambda _: None) -> None:
        """Boot machines from their existing disks, and wait until they are up.

        `edit` gets the root of each before that.
        """
        running = [name for name in self._check(names) if self.on(name)]
        if running:
            raise RuntimeError(f"already powered on: {', '.join(running)}")
        for name in names:
            self._clear(name)  # clean up if it shut itself down
            self._disk(name).attach()
            edit(self.root(name))
        self._boot([member for member in self.members if member.name in names])

    def on(self, name: str) -> bool:
        """Return whether a machine is running or still shutting down."""
        return self._processes_of(name).on

    def pids(self, name: str) -> list[int]:
        """Return the host's IDs of a machine's processes."""
        return self._processes_of(name).pids()

    def replug(self, name: str) -> None:
        """Recreate a rebooting machine's namespace, because a reboot clears links and rules."""
        self.lan.unplug(name)
        self.lan.forget(name)
        self.lan.plug(name, next(member.address for member in self.members if member.name == name))

    def pause(self, *names: str) -> None:
        """Freeze all processes of the machines."""
        for name in self._check(names):
            self._processes_of(name).pause(True)

    def resume(self, *names: str) -> None:
        """Resume paused machines."""
        for name in self._check(names):
            self._processes_of(name).pause(False)

    def limit_processes(self, name: str, count: int) -> None:
        """Limit a machine's processes until it reboots, as the host of a container would."""
        self._processes_of(*self._check([name])).limit_processes(count)

    def cut(self, speaker: str, hearer: str, one_way: bool = False) -> None:
        """Partition two machines. With `one_way`, drop only traffic from `speaker` to `hearer`."""
        self._check([speaker, hearer])
        addresses = {member.name: member.address for member in self.members}
        for sender, receiver in [(speaker, hearer), (hearer, speaker)][: 1 if one_way else 2]:
            self.lan.cut(sender, receiver)
            self.lan.cut_routed(addresses[sender], addresses[receiver])

    def heal(self) -> None:
        """Remove all cuts."""
        self.lan.heal()

    def entering(self, name: str = "") -> list[str]:
        """Return the command prefix that runs a program as root on the named machine.

        Without a name, the prefix runs it in the bridge's namespace.
        """
        return self._processes_of(*self._check([name])).entering() if name else self.lan.entering

    def set_cpu_weight(self, processes: int) -> None:
        """Give the booted set the CPU weight of this many of the host's processes, not of one."""
        self._processes_of("").set_cpu_weight(processes)

    def prioritize(self) -> list[str]:
        """Let the machines run before the host's other work, for a test that has time limits.

        By default, the whole set has the CPU weight of one process of the host. Run the test with
        the returned prefix instead of `entering()`, or the machines would starve it in turn. It
        then weighs as much as all of them together.
        """
        self.set_cpu_weight(PRIORITY_WEIGHT)
        return [*self._processes_of("test").set_cpu_weight(len(self.members)), *self.entering()]

    def save_journals(self, directory: Path) -> None:
        """Write the journal of each machine that is on to a file in the directory."""
        directory.mkdir(parents=True, exist_ok=True)
        for name in filter(self.on, (member.name for member in self.members)):
            command = [*self.entering(name), "journalctl", "--no-pager", "--output=short-precise"]
            with (directory / f"{name}.log").open("wb") as log:
                subprocess.run(command, stdout=log, timeout=COMMAND_S)

    def run(self, name: str, *command: str) -> str:
        """Run a command that must succeed as root on a machine, and return its output."""
        result = subprocess.run(
            [*self.entering(name), *command], capture_output=True, text=True, timeout=COMMAND_S
        )
        assert result.returncode == 0, (
            f"{name}: {' '.join(command)}\n{result.stdout}\n{result.stderr}"
        )
        return result.stdout

    def down(self) -> None:
        """Stop all machines and remove the directory."""
        with self._locked():
            names = [path.name for path in self._machines_dir.glob("*")]
            for name in names:
                self._clear(name)
            self._processes_of("").kill()
            inventories.hang_up(self.lan)
            disks.unshare(self._machines_dir)
            self.lan.remove()
        subprocess.run(["rm", "-rf", "--one-file-system", str(self.directory)], check=True)

    @property
    def _machines_dir(self) -> Path:
        """Return the parent of the machines' own directories."""
        return self.directory / "machines"

    @property
    def _file(self) -> Path:
        return self.directory / "set.json"

    def _disk(self, name: str) -> disks.Disk:
        return disks.Disk(self._machines_dir / name, self.image)

    def _saved_disk(self, name: str) -> disks.Disk:
        return disks.Disk(self.directory / _SAVED / name, self.image)

    def _snapshot(self, name: str, label: str) -> disks.Disk:
        return disks.Disk(self.directory / _SNAPSHOTS / label / name, self.image)

    def _loop_record(self, name: str) -> Path:
        return self._machines_dir / name / "loop-devices"

    def _declare_loop_devices(self, name: str, count: int) -> None:
        loop_devices.install_losetup(self.root(name))
        with (self.root(name) / _DEVICES).open("a") as file:
            file.writelines(loop_devices.create(self._loop_record(name)) for _ in range(count))

    def _processes_of(self, name: str) -> Boot:
        return Boot(f"{self.lan.name}/{name}")

    def _check(self, names: Sequence[str]) -> Sequence[str]:
        """Return `names`, or raise RuntimeError if one of them is not a member."""
        member_names = [member.name for member in self.members]
        for name in names:
            if name not in member_names:
                raise RuntimeError(f"there is no machine {name}, only {', '.join(member_names)}")
        return names

    def _boot(self, members: Sequence[Member]) -> None:
        """Boot machines with attached disks in parallel, and wait for them."""
        with contextlib.ExitStack() as stack:
            for member in members:
                (self.root(member.name) / _DEVICES).write_text(_FUSE)
                if json.loads(self._file.read_text()).get("storage"):
                    self._declare_loop_devices(member.name, STORAGE_LOOP_DEVICES)
                self.lan.plug(member.name, member.address)
                disk, boot = self._disk(member.name), self._processes_of(member.name)
                console = self._machines_dir / member.name / "console"
                namespace = self.lan.namespace(member.name).path
                replug = inventories.command("replug", self.directory, member.name)
                stack.enter_context(boot.starting(disk, namespace, console, replug))

    def _clear(self, name: str) -> None:
        """Release all host resources of a machine except its disk file."""
        self.lan.unplug(name)
        self._disk(name).thaw()
        self._processes_of(name).kill()
        loop_devices.remove_all(self._loop_record(name))
        self._disk(name).detach()
        self.lan.forget(name)

    def _new_members(
        self, old: list[Member], control: int, nodes: int, colocated: bool
    ) -> list[Member]:
        """Return the new members, numbered as the next control-N and node-N."""
        control_groups = ("control", "nodes") if colocated else ("control",)
        wanted = [("control", control_groups)] * control + [("node", ("nodes",))] * nodes
        if len(old) + len(wanted) > MEMBERS_MAX:
            raise RuntimeError(f"a set has at most {MEMBERS_MAX} machines")
        new: list[Member] = []
        for kind, groups in wanted:
            members = [*old, *new]
            number = 1 + sum(member.name.startswith(kind) for member in members)
            new.append(Member(f"{kind}-{number}", self.lan.address(len(members)), groups))
        return new

    def _write(self, members: Sequence[Member]) -> None:
        content = json.loads(self._file.read_text())
        content["members"] = [dataclasses.asdict(member) for member in members]
        inventories.replace(self._file, json.dumps(content, indent=1))

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Hold the set's lock during the block."""
        with (self.directory / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield


def up(
    directory: Path,
    control: int = 1,
    nodes: int = 0,
    colocated: bool = False,
    networks: int = 1,
    system: MachineSystem = _BARE,
) -> Machines:
    """Create and boot a set in a directory, which must be new or empty.

    `control` and `nodes` are the numbers of control nodes and worker nodes. With `colocated`, the
    control nodes also run pods. With two `networks`, the machines alternate between two subnets
    that a router connects.
    """
    directory = directory.resolve()
    if os.geteuid():
        raise RuntimeError("only root can boot machines")
    if missing := [package for program, package in PACKAGES.items() if not shutil.which(program)]:
        raise RuntimeError(f"missing packages: {INSTALL_COMMAND} {' '.join(missing)}")
    if not re.fullmatch(r"[\w/.+-]+", str(directory)):
        raise RuntimeError(f"{directory}: the path may contain only letters, digits and / . + - _")
    directory.mkdir(parents=True, exist_ok=True)
    if any(directory.iterdir()):
        raise RuntimeError(f"{directory} is not empty: `down` removes machines, `add` boots more")
    image, storage = system.image(), system.storage
    content = {"image": str(image), "members": [], "networks": networks, "storage": storage}
    inventories.replace(directory / "set.json", json.dumps({**content, "origin": str(directory)}))
    machines = Machines(directory)
    try:
        machines.lan.make()
        inventories.make_key(directory, machines.lan)
        machines._machines_dir.mkdir()
        disks.share(machines._machines_dir)
        machines.add(control, nodes, colocated)
    except BaseException:
        machines.down()
        raise
    return machines


@contextlib.contextmanager
def booted(
    control: int = 1,
    nodes: int = 0,
    same: bool = False,
    networks: int = 1,
    suite: str = "bookworm",
    prepared: bool = False,
    storage: bool = False,
    installed: bool = False,
) -> Iterator[Machines]:
    """Boot a temporary set for a test, and check that it leaves nothing behind.

    The arguments are those of `up` and `MachineSystem`, where `same` is called `colocated`.
    """
    system = MachineSystem(suite, prepared, storage, installed)
    with _temporary(lambda path: up(path, control, nodes, same, networks, system)) as machines:
        yield machines


def is_exported(source: Path) -> bool:
    """Return whether a directory has an exported set whose image is still in the cache."""
    return (source / _SAVED).exists() and Machines(source).image.exists()


@contextlib.contextmanager
def imported(source: Path) -> Iterator[Machines]:
    """Yield a temporary copy of an exported set, which `restore` boots. Copies can run at once."""

    def create(directory: Path) -> Machines:
        shutil.copytree(source, directory, ignore=shutil.ignore_patterns(_SAVED))
        (directory / _SAVED).symlink_to(source.resolve() / _SAVED)
        machines = Machines(directory)
        machines.lan.make()
        inventories.connections(machines.lan).mkdir(mode=0o700)
        machines._machines_dir.mkdir()
        disks.share(machines._machines_dir)
        return machines

    with _temporary(create) as machines:
        yield machines


@contextlib.contextmanager
def _temporary(create: Callable[[Path], Machines]) -> Iterator[Machines]:
    from tests.machines import claims, leftovers  # imported late, so that power-off starts quickly

    with claims.claim() as directory:
        machines = create(directory / "set")
        try:
            yield machines
        except Exception as error:
            with contextlib.suppress(OSError, RuntimeError, subprocess.TimeoutExpired):
                machines.save_journals(JOURNALS / directory.name)
                error.add_note(f"The machines' journals are in {JOURNALS / directory.name}.")
            raise
        finally:
            machines.down()
        remaining = leftovers.list_resources(machines.directory, machines.lan.name)
        assert not remaining, remaining
