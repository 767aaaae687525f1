"""Test the machines that other tests run on: boot, SSH, power loss, partitions and cleanup."""

from __future__ import annotations

import subprocess
import time
from pathlib import Path

import pytest

from tests.machines import images, leftovers, sets
from tests.support.waiting import until

# The first test builds the image.
pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

BOOT_S_MAX = 180.0
"""The longest wait for a boot or a shutdown."""


@pytest.fixture(scope="module")
def machines():
    images.image()
    with sets.booted(control=3, nodes=2) as machine_set:
        yield machine_set


def ssh(machines: sets.Machines, name: str, command: str) -> subprocess.CompletedProcess[str]:
    """Run a command as the unprivileged administrator, with the inventory's SSH configuration."""
    return subprocess.run(
        ["ssh", "-F", f"{machines.directory}/ssh_config", name, command],
        capture_output=True, text=True, timeout=60,
    )  # fmt: skip


def can_reach(machines: sets.Machines, sender: str, receiver: str) -> bool:
    """Return whether a UDP datagram from one machine reaches another."""
    address = next(member.address for member in machines.members if member.name == receiver)
    # In these scripts, `socket(2, 2)` is a UDP socket: AF_INET and SOCK_DGRAM.
    listen_script = "import socket; s = socket.socket(2, 2); s.bind(('', 9)); print(flush=True)"
    listen = f"{listen_script}; s.settimeout(1); s.recv(1)"
    send = f"import socket; socket.socket(2, 2).sendto(b'x', ('{address}', 9))"
    with subprocess.Popen(
        [*machines.entering(receiver), "python3", "-c", listen],
        stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
    ) as listener:  # fmt: skip
        assert listener.stdout
        listener.stdout.readline()
        machines.run(sender, "python3", "-c", send)
        return listener.wait() == 0


def test_a_user_becomes_root_with_a_password(machines: sets.Machines) -> None:
    for member in machines.members:
        result = ssh(machines, member.name, "id -un; hostname; echo lab | sudo -S id -un")
        assert result.stdout.split() == ["admin", member.name, "root"], result.stderr


def test_machines_are_bare_and_have_no_default_route(machines: sets.Machines) -> None:
    assert not machines.run("node-1", "sh", "-c", "command -v containerd runc pip3 || true")
    assert "default" not in machines.run("node-1", "ip", "route")


def test_power_loss_drops_unsynced_writes(machines: sets.Machines) -> None:
    machines.run("node-1", "sh", "-c", "echo kept >/srv/kept; sync; echo lost >/srv/lost")
    before = machines.run("node-1", "cat", "/etc/machine-id")
    machines.power_off("node-1")
    with pytest.raises(RuntimeError, match="node-1 is off"):
        machines.run("node-1", "true")
    machines.power_on("node-1")
    assert machines.run("node-1", "cat", "/srv/kept") == "kept\n"
    assert not machines.run("node-1", "sh", "-c", "cat /srv/lost 2>/dev/null || true")
    assert machines.run("node-1", "cat", "/etc/machine-id") == before
    assert ssh(machines, "node-1", "true").returncode == 0


def test_a_machine_that_reboots_has_a_fresh_kernel(machines: sets.Machines) -> None:
    read_boot_id = "cat /proc/sys/kernel/random/boot_id"
    before = ssh(machines, "node-2", read_boot_id).stdout
    # The bridge named "left" is kernel state, which must not survive the reboot.
    machines.run("node-2", "sh", "-c", "ip link add left type bridge; systemctl reboot")
    deadline = time.monotonic() + BOOT_S_MAX
    while ssh(machines, "node-2", read_boot_id).stdout in ("", before):
        assert time.monotonic() < deadline, "the machine did not come back after the reboot"
    assert "left" not in machines.run("node-2", "ip", "link")


def test_a_machine_that_turned_itself_off_is_turned_on(machines: sets.Machines) -> None:
    machines.run("node-2", "systemctl", "--no-block", "poweroff")
    until(lambda: not machines.on("node-2"), "the machine is powered off", BOOT_S_MAX)
    machines.power_on("node-2")
    assert ssh(machines, "node-2", "true").returncode == 0


def test_links_can_be_cut_in_one_or_both_directions(machines: sets.Machines) -> None:
    machines.cut("node-1", "node-2", one_way=True)
    assert not can_reach(machines, "node-1", "node-2")
    assert can_reach(machines, "node-2", "node-1")
    machines.cut("node-1", "node-2")
    assert not can_reach(machines, "node-2", "node-1")
    assert can_reach(machines, "node-1", "control-1")
    machines.heal()
    assert can_reach(machines, "node-1", "node-2")


def test_a_full_disk_is_full_for_one_machine_only(machines: sets.Machines) -> None:
    fill = "fallocate -l 1T /var/lib/holdfast/ballast 2>&1 || rm /var/lib/holdfast/ballast"
    assert "No space left" in machines.run("node-2", "sh", "-c", fill)
    assert machines.run("node-2", "sh", "-c", "df -P / /var/lib/holdfast | wc -l") == "3\n"


@pytest.mark.parametrize("suite", ["bookworm", "trixie"])
def test_mounts_and_loop_devices_stay_on_their_machine(suite: str) -> None:
    """This is what Kubernetes' tests of local volumes do to a node."""
    with sets.booted(suite=suite) as machines:
        name = "control-1"
        for kind in ("ipc", "mnt", "net", "pid", "uts"):
            namespace = machines.run(name, "readlink", f"/proc/1/ns/{kind}").strip()
            assert namespace != str(Path(f"/proc/self/ns/{kind}").readlink())
        assert "loop" not in machines.run(name, "ls", "/dev")
        machines.add_loop_devices(name, 1)
        attach = "truncate -s 20M /tmp/disk && losetup --find --show /tmp/disk"
        device = machines.run(name, "sh", "-c", attach).strip()
        assert machines.run(name, "sh", "-c", "echo /dev/loop*").strip() == device
        subprocess.run(["mkfs.ext4", "-q", device], check=True)  # A bare Debian 13 lacks it.
        machines.run(name, "mount", device, "/mnt")
        assert device not in Path("/proc/self/mounts").read_text()
        machines.run(name, "sh", "-c", "truncate -s 1M /tmp/second && ! losetup -f /tmp/second")
    assert not Path(device).exists()


def test_machines_are_added(machines: sets.Machines) -> None:
    assert machines.add(nodes=1) == ["node-3"]
    assert "node-3:" in machines.inventory.read_text()
    assert can_reach(machines, "node-3", "control-1")


def test_down_removes_a_partly_created_set(tmp_path: Path) -> None:
    directory = tmp_path / "set"
    machines = sets.up(directory, control=0)
    machines.lan.plug("node-1", machines.lan.address(0))
    machines._disk("node-1").make()
    machines._disk("node-1").attach()
    machines.down()
    assert not leftovers.list_resources(directory, machines.lan.name)


def test_invalid_directories_give_clear_errors(tmp_path: Path) -> None:
    (tmp_path / "mine").touch()
    with pytest.raises(RuntimeError, match="is not empty"):
        sets.up(tmp_path)
    with pytest.raises(RuntimeError, match="there are no machines"):
        sets.Machines(tmp_path)
    assert (tmp_path / "mine").exists()


def test_a_prioritized_set_includes_the_test_that_observes_it(machines: sets.Machines) -> None:
    name = machines.lan.name
    weight = f"cd /sys/fs/cgroup; cat cpu/{name}/cpu.shares || cat {name}/cpu.weight"
    command = [*machines.prioritize(), "sh", "-c", f"cat /proc/self/cgroup; {weight}"]
    output = subprocess.check_output(command, text=True)
    assert f"/{name}/test\n" in output and output.split()[-1] in ("102400", "10000")
