"""Test replicated volumes with the rbd and ceph modules of Debian 13's kernel.

The pool belongs to a cluster at native speed. The emulated machine runs only the CSI driver, in the
storage daemon's unit, and the tests make the calls of the leader and of the node agent.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from holdfast.api.csi.v1 import csi_pb2 as csi
from holdfast.api.features.storagepool import keys
from holdfast.cli.features.machines import settings, units
from holdfast.storaged.csi.node import POD_UID
from holdfast.storaged.main import SOCKET
from tests.integration.ansible.playbooks import bundle
from tests.integration.emulated import lone_driver
from tests.machines import emulated, packages, sets
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

MIB = 1 << 20
ATTEMPTS_MAX = 8
UNIT = "holdfast-storaged.service"
CAPABILITIES = {
    "xfs": {"mount": {}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}},
    "ext4": {"mount": {"fs_type": "ext4"}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}},
    "raw": {"block": {}, "access_mode": {"mode": "SINGLE_NODE_WRITER"}},
    "ceph": {"mount": {}, "access_mode": {"mode": "MULTI_NODE_MULTI_WRITER"}},
}
CACHED = CAPABILITIES["ceph"] | {"mount": {"mount_flags": ["async"]}}
_OVERRIDE = "ExecStart=\nExecStart=/opt/holdfast/current/bin/python3 /root/lone_driver.py\n"


def call(socket: Path, method: str, **fields: Any) -> Any:
    """Make a CSI call, and repeat it while it is in progress or has timed out."""
    request, reply = getattr(csi, f"{method}Request")(**fields), getattr(csi, f"{method}Response")
    path = f"/csi.v1.{'Node' if method.startswith('Node') else 'Controller'}/{method}"
    errors = []
    with grpc.insecure_channel(f"unix:{socket}") as channel:
        stub = channel.unary_unary(path, response_deserializer=reply.FromString)
        for _ in range(ATTEMPTS_MAX):
            try:
                return stub(request.SerializeToString(), timeout=300, wait_for_ready=True)
            except grpc.RpcError as error:
                errors.append(error.details())
            if "in progress" not in errors[-1] and "did not" not in errors[-1]:
                break
    raise AssertionError(f"{method}: {errors}")


class KernelLab:
    """The emulated machine, and the sockets of its driver and of a monitor node's."""

    def __init__(self, machines: sets.Machines, guest: emulated.EmulatedMachine) -> None:
        self.machines, self.guest = machines, guest
        self.node, self.controller = machines.directory / "node", machines.directory / "pool"

    def install(self) -> None:
        """Give the emulated machine the unit, and the assignment of a node with a monitor."""
        guest, storage = self.guest, lone_driver.NODE_DIR / "storage"
        init = self.machines.entering(FIRST)[-1].removeprefix("--target=")
        native = Path(f"/proc/{init}/root{lone_driver.NODE_DIR}")
        self.controller.symlink_to(native / SOCKET)
        assignment = base64.b64encode((native / "storage/assignment").read_bytes()).decode()
        guest.run(f"mkdir -p {storage}; base64 -d >{storage}/assignment", assignment)
        guest.run("cat >lone_driver.py", Path(lone_driver.__file__).read_text())
        machine = settings.parse({"roles": ["node"], "name": guest.name, "address": "192.0.2.1"})
        guest.run(f"cat >/etc/systemd/system/{UNIT}", units.render(machine)[UNIT] + _OVERRIDE)
        guest.run(f"ln -s {guest.release_directory} /opt/holdfast/current")

    def start(self) -> None:
        """Start the driver on a machine that has just booted."""
        self.guest.run(f"systemctl start {UNIT}")
        self.guest.forward(self.node, lone_driver.SOCKET)


class Volume:
    """A new volume of 320 MiB, of a type in `CAPABILITIES`, or a clone of `source`."""

    def __init__(self, lab: KernelLab, name: str, kind: str, source: str = "") -> None:
        self._lab, self._capability, self._attachments = lab, CAPABILITIES[kind], 0
        self.id = call(
            lab.node if source else lab.controller,
            "CreateVolume",
            name=f"{name}-{kind}",
            capacity_range={"required_bytes": 320 * MIB},
            volume_capabilities=[self._capability],
            volume_content_source={"volume": {"volume_id": source}} if source else None,
        ).volume.volume_id
        self.path, self._staging = f"/srv/{self.id}", f"/srv/{self.id}.staging"
        self.file = self.path if kind == "raw" else f"{self.path}/file"

    def _call(self, method: str, **fields: Any) -> Any:
        socket = self._lab.node if method.startswith("Node") else self._lab.controller
        return call(socket, f"{method}Volume", volume_id=self.id, **fields)

    def _secrets(self) -> dict[str, str]:
        return {keys.USER_FIELD: keys.attachment_user(self.id, str(self._attachments))}

    def mount(self, capability: Any = None) -> None:
        self._attachments += 1
        self._lab.guest.run(f"printf {self._attachments} >{lone_driver.ATTACHMENT}")
        use = {"volume_capability": capability or self._capability}
        context = self._call("ControllerPublish", secrets=self._secrets(), **use).publish_context
        self._call("NodeStage", staging_target_path=self._staging, publish_context=context, **use)
        self._call("NodePublish", target_path=self.path, volume_context={POD_UID: self.id})

    def unmount(self) -> None:
        self._call("NodeUnpublish", target_path=self.path)
        self._call("NodeUnstage", staging_target_path=self._staging)
        left = self._lab.guest.attempt("cat /proc/mounts /sys/kernel/debug/ceph/*/client_options")
        assert self.id not in left.stdout

    def detach(self) -> None:
        self._call("ControllerUnpublish", secrets=self._secrets())

    def expand(self, size_mib: int) -> None:
        size = {"required_bytes": size_mib * MIB}
        if self._call("ControllerExpand", capacity_range=size).node_expansion_required:
            self._call("NodeExpand", capacity_range=size)

    def write(self, word: str, offset_mib: int = 0) -> str:
        """Write and flush a word, and return the error, or ""."""
        flags = f"bs=1M seek={offset_mib} conv=notrunc,fsync status=none"
        return self._lab.guest.attempt(f"echo {word} | dd of={self.file} {flags}").stderr

    def read(self) -> str:
        return self._lab.guest.run(f"head --lines=1 {self.file}").strip()

    def size_mib(self) -> int:
        command = "blockdev --getsize64" if self.file == self.path else "findmnt -bno SIZE"
        return int(self._lab.guest.run(f"{command} {self.path}")) // MIB


@pytest.fixture(scope="module")
def lab() -> Iterator[KernelLab]:
    with (
        sets.booted(1, 2, same=True, suite=emulated.SUITE, prepared=True, storage=True) as machines,
        emulated.booted(machines, bundle(emulated.SUITE)) as guest,
    ):
        cluster = InstalledCluster(machines)
        packages.install(machines, cluster.names)
        packages.offer(machines, "qemu-utils")
        cluster.create()
        cluster.holdfast("storage", "enable", "--size=3Gi")
        lab = KernelLab(machines, guest)
        lab.install()
        lab.start()
        yield lab


@pytest.mark.parametrize("kind", CAPABILITIES)
def test_a_volume_grows_and_is_fenced(lab: KernelLab, kind: str) -> None:
    volume = Volume(lab, "fenced", kind)
    volume.mount()
    mount = lab.guest.run(f"findmnt -no FSTYPE,SOURCE {volume.path}")
    assert mount.split()[0] == ("devtmpfs" if kind == "raw" else kind)
    assert kind == "ceph" or "/rbd" in mount
    assert volume.write("kept") == ""
    assert volume.size_mib() <= 320
    volume.expand(640)
    until(lambda: volume.size_mib() > 500, "the new size", poll_s=3)

    volume.detach()
    assert volume.write("lost")
    broken = f"cat {lone_driver.BROKEN}"
    until(lambda: volume.id in lab.guest.run(broken), "the mount counts as broken", 300, 5)
    volume.unmount()
    volume.mount()
    assert volume.read() == "kept"
    assert volume.write("again") == ""
    volume.unmount()


def test_a_shared_volume_caches_no_write_that_fencing_would_drop(lab: KernelLab) -> None:
    volume = Volume(lab, "uncached", "ceph")
    volume.mount()
    assert volume.write("old") == ""
    lab.guest.run(f"echo new 1<>{volume.file}")
    volume.detach()
    volume.unmount()
    volume.mount()
    assert volume.read() == "new"
    volume.unmount()


def test_a_shared_volume_has_a_quota_and_is_cloned(lab: KernelLab) -> None:
    volume = Volume(lab, "source", "ceph")
    volume.mount()
    assert volume.write("copied") == ""
    assert "quota exceeded" in volume.write("beyond", offset_mib=321)
    clone = Volume(lab, "clone", "ceph", volume.id)
    clone.mount()
    assert clone.read() == "copied"
    volume.unmount()
    clone.unmount()


def test_mounts_outlive_the_daemon_and_are_flushed_at_shutdown(lab: KernelLab) -> None:
    volumes = [Volume(lab, "flushed", kind) for kind in ("xfs", "ceph")]
    block, shared = volumes
    block.mount()
    shared.mount(CACHED)
    assert "sync" not in lab.guest.run(f"findmnt -no OPTIONS {shared.path}").split(",")
    lab.guest.run(f"systemctl restart {UNIT}; sysctl vm.dirty_writeback_centisecs=0")
    for volume in volumes:
        lab.guest.run(f"echo last >{volume.file}")
    lab.guest.reboot()
    assert lab.guest.run(f"ls {lone_driver.NODE_DIR}/storage/volumes") == ""
    lab.start()
    for volume in volumes:
        volume.mount()
        assert volume.read() == "last"
        volume.unmount()
