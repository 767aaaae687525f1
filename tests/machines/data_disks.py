"""Turn a directory of a running machine into a disk in /etc/fstab, which can be missing at boot.

Nothing is copied. If the directory is one of `disks.PLAIN`, the host has mounted it so far. From
the next `power_on`, the host mounts it below `disks.DATA_DISKS`, and the machine from there. A
directory inside one of those is renamed, and mounted in its old place. A link stands for the
device, and leads nowhere while the disk is unplugged.
"""

from __future__ import annotations

from pathlib import Path

from tests.machines.disks import DATA_DISKS, PLAIN
from tests.machines.sets import Machines

_ADD = """
mkdir -p "${device%/*}"
if mountpoint -q "$directory"; then
    mkdir "$disk"
    mount --bind --make-private "$directory" "$disk"
else
    mv "$directory" "$disk"
    mkdir -m 700 "$directory"
    mount --bind "$disk" "$directory"
fi
ln -s "$disk" "$device"
echo "$device $directory none bind,nofail,private,shared 0 0" >>/etc/fstab
systemctl daemon-reload
"""


class DataDisk:
    """The disk with a directory of a machine. It is added unless the machine already has it."""

    def __init__(self, machines: Machines, name: str, directory: str = "/var/lib/holdfast") -> None:
        self._machines, self._name, self._directory = machines, name, directory
        path = Path(directory)
        is_plain = directory.lstrip("/") in PLAIN
        self.contents = DATA_DISKS / path.name if is_plain else path.with_name(f".{path.name}-disk")
        """Where the machine has the disk's files, even while it is unplugged."""
        self._run(f'[ -e "$disk" ] && exit; {_ADD}')

    def boot_unplugged(self) -> None:
        """Cut the machine's power, and boot it without the disk."""
        self._run('ln -sfn /nonexistent "$device"')
        self._machines.power_off(self._name)
        self._machines.power_on(self._name)

    def plug_in(self) -> None:
        """Attach the disk to the running machine, which does not mount it by itself."""
        self._run('ln -sfn "$disk" "$device"')

    def _run(self, script: str) -> None:
        variables = (
            f"disk={self.contents}",
            f"directory={self._directory}",
            f"device={DATA_DISKS / Path(self._directory).name}.device",
        )
        self._machines.run(self._name, "env", *variables, "sh", "-ec", f"{script}\nsync -f /")
