"""Turn on replicated volumes from the inventory, reboot the machines under a writer, and reset.

The machines have Debian 13, so this also tests its release of Ceph.
"""

from __future__ import annotations

import json
import subprocess

import pytest

from tests.integration.ansible.playbooks import PLAYBOOK_S, PlaybookResult, run_playbook
from tests.machines import packages, sets
from tests.machines.sets import Machines
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

SUITE = "trixie"
NODES = ("node-1", "node-2", "node-3")
WRITER = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: data}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: writer}
spec:
  selector: {matchLabels: {app: writer}}
  template:
    metadata: {labels: {app: writer}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
      containers:
      - name: main
        image: localhost/holdfast-demo:1
        volumeMounts: [{name: data, mountPath: /data}]
        command:
        - sh
        - -c
        - |
          trap 'echo stop >>/data/runs; exit' TERM
          echo start >>/data/runs
          while date | dd of=/data/time conv=fsync status=none; do sleep 1; done
"""  # noqa: E501
"""It does not flush its last line, which therefore survives only a clean unmount."""
_ADD_DISK = """
truncate --size=2G /srv/spare
device=$(ls /dev/loop[0-9]* | tail -1)
losetup "$device" /srv/spare
printf "$device"
"""


def holdfast(machines: Machines, *arguments: str, stdin: str = "", check: bool = True) -> str:
    command = [*machines.entering("control-1"), "holdfast", *arguments]
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=PLAYBOOK_S)
    assert not (check and done.returncode), done.stdout + done.stderr
    return done.stdout


def play(machines: Machines, playbook: str, *arguments: str) -> PlaybookResult:
    return run_playbook(machines, playbook, "--timeout=120", *arguments, package=packages.build())


def signatures(machines: Machines, name: str, device: str) -> list[str]:
    return machines.run(name, "wipefs", "--noheadings", "--output=TYPE", device).split()


def runs(machines: Machines) -> list[str]:
    return holdfast(machines, "exec", "writer-0", "--", "cat", "/data/runs", check=False).split()


def prepare(machines: Machines) -> dict[str, str]:
    """Give two nodes a spare device, and return those. The third gets a file."""
    devices = {name: machines.run(name, "sh", "-ec", _ADD_DISK) for name in NODES[:2]}
    (machines.directory / "host_vars").mkdir()
    for name in NODES:
        variables = {"holdfast_storage_disks": [devices.get(name, "2Gi")]}
        (machines.directory / f"host_vars/{name}.json").write_text(json.dumps(variables))
    packages.offer(machines, "qemu-utils")  # The image lacks it, so the nodes must install it.
    return devices


def refuse_a_used_disk(machines: Machines, device: str) -> None:
    machines.run("node-1", "mkfs.ext4", "-q", device)
    checksum = machines.run("node-1", "cksum", device)
    refused = play(machines, "site")
    assert refused.broken == {"control-1"}, refused.output
    assert "ext4" in refused.output, refused.output
    assert machines.run("node-1", "cksum", device) == checksum
    machines.run("node-1", "dd", "if=/dev/zero", f"of={device}", "bs=1M", "count=1", "conv=fsync")


def start_writer(machines: Machines) -> None:
    repeated = play(machines, "site")
    assert not repeated.broken, repeated.output
    assert not any(repeated.changed.values()), repeated.output
    holdfast(machines, "apply", "-f", "-", stdin=WRITER)
    until(lambda: runs(machines), "the writer runs", 300, poll_s=5)


def restart_and_reboot(machines: Machines) -> None:
    node = holdfast(machines, "get", "pod/writer-0", "-o", "jsonpath={.spec.nodeName}").strip()
    listing = ("pgrep", "^(ceph-(mon|osd)|qemu)")
    processes = machines.run(node, *listing)
    machines.run(node, "systemctl", "restart", "holdfast-storaged")
    assert machines.run(node, *listing) == processes
    assert runs(machines) == ["start"]

    machines.run(node, "systemd-run", "--on-active=1", "systemctl", "reboot")  # without a drain
    until(lambda: runs(machines).count("start") > 1, "the writer runs again", 600, poll_s=5)
    assert runs(machines) == ["start", "stop", "start"]

    holdfast(machines, "reboot", *NODES, "--timeout=19m")
    until(lambda: runs(machines)[-1:] == ["start"], "the writer runs again", 300, poll_s=5)
    *earlier, _ = runs(machines)
    assert earlier == ["start", "stop"] * max(2, len(earlier) // 2)


def remove_and_reset(machines: Machines, devices: dict[str, str]) -> None:
    refused = play(machines, "remove", "-e", "holdfast_remove=node-2")
    assert "node-2 has a disk of the storage pool" in refused.output
    assert signatures(machines, "node-2", devices["node-2"]) == ["ceph_bluestore"]
    reset = play(machines, "reset", "-e", "holdfast_reset=yes")
    assert not reset.broken, reset.output
    for name, device in devices.items():
        assert signatures(machines, name, device) == []
    for name in NODES:
        programs = set(machines.run(name, "ps", "-eo", "comm").split()) - {"ceph-crash"}
        assert not [program for program in programs if program.startswith(("ceph", "qemu"))]
        assert "holdfast" not in machines.run(name, "ls", "-R", "/etc/systemd/system")


def test_the_life_of_a_pool_from_the_inventory() -> None:
    with sets.booted(control=1, nodes=3, suite=SUITE, prepared=True, storage=True) as machines:
        devices = prepare(machines)
        refuse_a_used_disk(machines, devices["node-1"])
        start_writer(machines)
        restart_and_reboot(machines)
        remove_and_reset(machines, devices)
