"""A QEMU virtual machine with its own kernel, which joins a set (a network) of test machines.

The other machines are systemd-nspawn containers that share the host's kernel. This one is a typical
user's system: Debian 13 with cgroup v2, AppArmor and Python 3.13. It needs no KVM and is about 25
times slower than the host, so its packages and the Holdfast release are installed in a chroot
before it boots. The packages are cached (`images.emulated_image`), and the disk is new for every
boot.
"""

from __future__ import annotations

import contextlib
import shlex
import shutil
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from tests.machines import images, inventories
from tests.machines.inventories import Member
from tests.machines.namespaces import Namespace
from tests.machines.sets import MEMBERS_MAX, Machines
from tests.support.waiting import until

SUITE = "trixie"
NAME = "emulated-1"
MEMORY_MIB = 1024
DISK_SIZE = "8G"
BOOT_S = 900.0
COMMAND_S = 900.0
CONSOLE_LINES = 25
_NETWORK = "[Match]\nType=ether\nName=e*\n\n[Network]\nAddress={address}/24\n"
_INSTALL = """
tar -xf "$2" -C "$1/var/tmp" holdfast.deb debs
mount --bind /dev "$1/dev"
mount -t proc proc "$1/proc"
chroot "$1" env -i sh -c "$(cat "$3")" sh --no-install-recommends /var/tmp/holdfast.deb >&2
rm "$1/var/tmp/holdfast.deb"
exec chroot "$1" env -i PATH=/usr/sbin:/usr/bin holdfast init --stage
"""
"""A script that stages the offline bundle $2 in the chroot $1. $3 is apt_install.sh."""


class EmulatedMachine:
    """A running virtual machine. It is in the set's inventory as a node."""

    def __init__(self, machines: Machines, release: str) -> None:
        self.name = NAME
        self.release_directory = f"/opt/holdfast/{release}"
        """The directory of the staged release, on the machine."""
        self._ssh = [
            "ssh", "-F", str(machines.directory / "ssh_config"), "-l", "root",
            "-o", "BatchMode=yes", "-o", "ServerAliveCountMax=60",
            "-o", f"ControlPath={inventories.connections(machines.lan)}/%C",
            "-o", "ControlMaster=auto", "-o", f"ControlPersist={COMMAND_S:.0f}", NAME,
        ]  # fmt: skip

    def attempt(self, script: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run a bash script as root and return its result, without checking the exit code."""
        command = [*self._ssh, shlex.join(["bash", "-euo", "pipefail", "-c", script])]
        return subprocess.run(
            command, input=stdin, capture_output=True, text=True, timeout=COMMAND_S
        )

    def run(self, script: str, stdin: str = "") -> str:
        """Run a bash script as root and return its standard output. It must succeed."""
        result = self.attempt(script, stdin)
        assert result.returncode == 0, f"{NAME}: {script}\n{result.stdout}\n{result.stderr}"
        return result.stdout

    def forward(self, local: Path, remote: Path) -> None:
        """Connect a new Unix socket here to one on the machine, until the machine shuts down."""
        local.unlink(missing_ok=True)
        subprocess.run([*self._ssh, "-O", "forward", "-L", f"{local}:{remote}"], check=True)

    def reboot(self) -> None:
        """Shut the machine down, and wait until it has booted again."""
        boot_id = "cat /proc/sys/kernel/random/boot_id"
        old = self.run(f"{boot_id}; systemd-run --on-active=3 systemctl reboot")
        subprocess.run([*self._ssh, "-O", "exit"], capture_output=True, check=False)
        probe = ["ssh", "-S", "none", "-o", "ServerAliveCountMax=3", *self._ssh[1:], boot_id]

        def has_booted() -> bool:
            return subprocess.run(probe, capture_output=True, text=True).stdout not in ("", old)

        until(has_booted, f"{NAME} has rebooted", BOOT_S, 10)


@contextlib.contextmanager
def booted(machines: Machines, bundle: Path) -> Iterator[EmulatedMachine]:
    """Boot the machine with Holdfast installed but not started.

    `bundle` is the release archive for the Debian version `SUITE`. Adding machines to the set
    afterwards would take this one out of the inventory.
    """
    image = images.emulated_image(SUITE)
    member = Member(NAME, machines.lan.address(MEMBERS_MAX), ("nodes",))
    home = machines.directory / NAME
    with _new_disk(image, home) as root:
        inventories.give_identity(root, machines.directory, member)
        (root / "root/.ssh").mkdir(mode=0o700, exist_ok=True)
        shutil.copy(machines.directory / "id_ed25519.pub", root / "root/.ssh/authorized_keys")
        (root / "etc/systemd/network/lan.network").write_text(
            _NETWORK.format(address=member.address)
        )
        release = _install_release(root, bundle)
    inventories.write(machines.directory, machines.lan, [*machines.members, member])
    namespace = _plug(machines, member)
    machine = EmulatedMachine(machines, release)
    command = [*namespace.entering, *_qemu_command(image, home)]
    with (
        (home / "console").open("wb") as console,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=console, stderr=console) as qemu,
    ):
        try:
            _wait_for_ssh(machine, qemu, home / "console")
            yield machine
        finally:
            qemu.kill()


@contextlib.contextmanager
def _new_disk(image: Path, home: Path) -> Iterator[Path]:
    """Copy the image to the file `disk` in the new directory `home`, and yield it mounted."""
    root, disk = home / "root", str(home / "disk")
    root.mkdir(parents=True)
    subprocess.run(["truncate", "--size", DISK_SIZE, disk], check=True)
    subprocess.run(["mkfs.ext4", "-q", "-d", str(image), disk], check=True)
    subprocess.run(["mount", "-o", "loop", disk, str(root)], check=True)
    try:
        yield root
        # A container that boots in the meantime gets its own copy of this mount, and then `umount`
        # here would not flush the disk. Remounting it read-only does.
        subprocess.run(["mount", "-o", "remount,ro", str(root)], check=True)
    finally:
        subprocess.run(["umount", str(root)], check=True)


def _install_release(root: Path, bundle: Path) -> str:
    """Install the bundle as the playbook does, and return the name of its release."""
    arguments = (root, bundle, Path(__file__).with_name("apt_install.sh"))
    command = ["unshare", "--mount", "sh", "-euc", _INSTALL, "sh", *map(str, arguments)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.strip()


def _plug(machines: Machines, member: Member) -> Namespace:
    """Create a namespace on the set's network, with a bridge between eth0 and QEMU's tap0."""
    machines.lan.plug(member.name, member.address)
    namespace = machines.lan.namespace(member.name)
    namespace.ip("addr", "flush", "dev", "eth0")
    # The set's bridge sends broadcasts back to their sender, so the new bridge would learn the VM's
    # MAC address on eth0 instead of tap0. An ageing time of 0 turns that learning off.
    namespace.ip("link", "add", "hub", "up", "type", "bridge", "ageing_time", "0")
    namespace.ip("tuntap", "add", "tap0", "mode", "tap")
    for link in ("eth0", "tap0"):
        namespace.ip("link", "set", link, "master", "hub", "up")
    return namespace


def _qemu_command(image: Path, home: Path) -> list[str]:
    (kernel,) = image.glob("boot/vmlinuz-*")
    (initrd,) = image.glob("boot/initrd.img-*")
    # Westmere has every CPU feature that the Python wheels need, but no AVX, which emulates slowly.
    return [
        "qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-smp", "2",
        "-m", str(MEMORY_MIB), "-nodefaults", "-display", "none", "-serial", "stdio",
        "-kernel", str(kernel), "-initrd", str(initrd),
        "-append", "root=/dev/vda rw console=ttyS0 quiet mitigations=off",
        "-drive", f"file={home}/disk,format=raw,if=virtio,cache=unsafe",
        "-netdev", "tap,id=lan,ifname=tap0,script=no,downscript=no",
        "-device", "virtio-net-pci,netdev=lan,romfile=", "-device", "virtio-rng-pci",
    ]  # fmt: skip


def _wait_for_ssh(machine: EmulatedMachine, qemu: subprocess.Popen[bytes], console: Path) -> None:
    deadline = time.monotonic() + BOOT_S
    while (result := machine.attempt("systemctl is-system-running --wait || :")).returncode:
        if qemu.poll() is not None or time.monotonic() > deadline:
            last = "\n".join(console.read_text(errors="replace").splitlines()[-CONSOLE_LINES:])
            raise RuntimeError(f"{NAME} did not boot: {result.stderr}\nIts console ends:\n{last}")
        time.sleep(2)
