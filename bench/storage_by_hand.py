"""Set up Ceph on three machines without Holdfast, following Ceph's "Manual Deployment".

Each machine has a monitor and an OSD on a file. Apart from paths and addresses, the only settings
that differ from Ceph's defaults turn on encryption on the wire.
"""

from __future__ import annotations

import contextlib
import json
import uuid
from collections.abc import Iterator
from pathlib import Path

from tests.machines.light.programs import Program
from tests.machines.light.storage_pools import POLL_S, WAIT_S
from tests.machines.namespaces import Namespace, command
from tests.machines.networks import topologies
from tests.machines.networks.internet import MachineNetwork, NetworkMachine
from tests.support.waiting import until

POOL = "rbd"
_UNIT_ENVIRONMENT = "TCMALLOC_MAX_TOTAL_THREAD_CACHE_BYTES=134217728"
"""What Ceph's systemd units read from /etc/default/ceph."""
_CONFIG = """
[global]
fsid = {fsid}
mon_host = {monitors}
ms_cluster_mode = secure
ms_service_mode = secure
ms_client_mode = secure
keyring = {directory}/keyring
run_dir = {directory}
crash_dir = {directory}
log_file = {directory}/$name.log
mon_cluster_log_file = {directory}/$name.cluster.log
mon_data = {directory}/$name
mgr_data = {directory}/$name
osd_data = {directory}/$name
"""


@contextlib.contextmanager
def mounted_images(
    disk_gib: int, image_gib: int, *, kernel_client: bool
) -> Iterator[tuple[Path, Path]]:
    """Yield the mount points of two RBD images with XFS, whose clients run on the first machine.

    The second is without librbd's cache. The kernel's client never has one.
    """
    with topologies.lan() as network, contextlib.ExitStack() as stack:
        ceph = _ManualCeph(network, stack)
        ceph.start_monitors()
        for machine in network.machines:
            ceph.add_osd(machine, disk_gib)
        ceph.create_pool()

        def mount(name: str, *, cache: bool) -> Path:
            ceph.create_image(name, image_gib)
            device = (
                ceph.map_with_kernel(name)
                if kernel_client
                else ceph.map_with_qemu(name, cache=cache)
            )
            path = network.directory / name
            command("mkfs.xfs", "-q", "-s", "size=4096", device)
            command("mount", "--mkdir", device, str(path))
            stack.callback(command, "umount", str(path))
            return path

        yield mount("default", cache=True), mount("uncached", cache=False)


class _ManualCeph:
    """The steps of the deployment. `stack` undoes them."""

    def __init__(self, network: MachineNetwork, stack: contextlib.ExitStack) -> None:
        self._machines = network.machines
        self._first = network.machines[0].namespace
        self._directory = network.directory
        self._config = network.directory / "ceph.conf"
        self._keyring = str(network.directory / "keyring")
        self._stack = stack

    def start_monitors(self) -> None:
        """Start the monitors and a manager."""
        fsid, monmap = str(uuid.uuid4()), str(self._directory / "monmap")
        addresses = {machine.name: f"[v2:{machine.address}:3300]" for machine in self._machines}
        monitors = ",".join(addresses.values())
        config = _CONFIG.format(fsid=fsid, monitors=monitors, directory=self._directory)
        self._config.write_text(config)
        command("ceph-authtool", "--create-keyring", self._keyring)
        self._add_key("mon.", mon="allow *")
        self._add_key("client.admin", mon="allow *", osd="allow *", mgr="allow *")
        self._add_key("mgr.first", mon="allow profile mgr", osd="allow *")
        members = [word for member in addresses.items() for word in ("--addv", *member)]
        command("monmaptool", "--create", "--fsid", fsid, *members, monmap)
        for machine in self._machines:
            self._run("ceph-mon", "--mkfs", "-i", machine.name, "--monmap", monmap)
            self._start_daemon(machine.namespace, "ceph-mon", machine.name)
        self._start_daemon(self._first, "ceph-mgr", "first")

    def add_osd(self, machine: NetworkMachine, size_gib: int) -> None:
        """Create and start an OSD on a new file."""
        osd_uuid = str(uuid.uuid4())
        number = self._run("ceph", "osd", "new", osd_uuid).strip()
        name, profile = f"osd.{number}", "allow profile osd"
        self._add_key(name, osd="allow *", mon=profile, mgr=profile)
        self._run("ceph", "auth", "add", name, "-i", self._keyring)
        (self._directory / name).mkdir()
        command("fallocate", f"--length={size_gib}GiB", str(self._directory / name / "block"))
        self._run("ceph-osd", "--mkfs", "-i", number, "--osd-uuid", osd_uuid)
        location = f"--crush-location=root=default host={machine.name}"
        self._start_daemon(machine.namespace, "ceph-osd", number, location)

    def create_pool(self) -> None:
        """Create the pool, and wait until all its data has three copies."""

        def is_clean() -> bool:
            groups = json.loads(self._run("ceph", "status", "--format=json"))["pgmap"]
            return [entry["state_name"] for entry in groups["pgs_by_state"]] == ["active+clean"]

        self._run("ceph", "osd", "pool", "create", POOL)
        self._run("rbd", "pool", "init", POOL)
        until(is_clean, "all placement groups are clean", WAIT_S, POLL_S)

    def create_image(self, image: str, size_gib: int) -> None:
        """Create an image with the default features."""
        self._run("rbd", "create", f"--size={size_gib}G", image)

    def map_with_kernel(self, image: str) -> str:
        """Return a device of the kernel's client."""
        device = self._run("rbd", "map", "--options=ms_mode=secure,noudev", image).strip()
        self._stack.callback(self._run, "rbd", "unmap", "--options=noudev", device)
        return device

    def map_with_qemu(self, image: str, *, cache: bool) -> str:
        """Return a loop device on a FUSE export of qemu-storage-daemon."""
        export = self._directory / f"{image}.export"
        export.touch()
        direct = "off" if cache else "on"
        source = f"driver=rbd,pool={POOL},image={image},conf={self._config},cache.direct={direct}"
        self._start(
            self._first,
            "qemu-storage-daemon",
            f"--blockdev={source},node-name=image,discard=unmap",
            f"--export=type=fuse,id=export,node-name=image,mountpoint={export},writable=on",
        )
        until(lambda: export.stat().st_size, "the image is exported")
        device = command("losetup", "--find", "--show", "--direct-io=on", str(export)).strip()
        self._stack.callback(command, "losetup", "--detach", device)
        return device

    def _add_key(self, name: str, **capabilities: str) -> None:
        flags = [word for pair in capabilities.items() for word in ("--cap", *pair)]
        command("ceph-authtool", self._keyring, "--gen-key", "--name", name, *flags)

    def _run(self, program: str, *arguments: str) -> str:
        return self._first.run(program, f"--conf={self._config}", *arguments)

    def _start_daemon(self, host: Namespace, program: str, name: str, *flags: str) -> None:
        argv = (program, f"--conf={self._config}", "--foreground", "-i", name, *flags)
        self._start(host, "env", _UNIT_ENVIRONMENT, *argv)

    def _start(self, host: Namespace, *argv: str) -> None:
        # The kernel shares the CPU equally between sessions, and a daemon has its own.
        program = Program(host, ("setsid", *argv), self._directory / f"{host.place}.log")
        program.start()
        self._stack.callback(program.kill)
