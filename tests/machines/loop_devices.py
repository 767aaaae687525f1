"""Give a test machine loop devices of its own.

Loop devices belong to the kernel, which all machines share with the host. A machine therefore has
no /dev/loop-control, and its `losetup` finds only the devices that were created for it. Their
numbers are kept in a file, so that they can be removed after a crash too.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import itertools
import subprocess
import time
from pathlib import Path

FIRST_NUMBER = 4096
"""Far above the host's own devices, because the host takes the free one with the lowest number."""
HOST_DEVICES = 64
"""How many the host gets first. If all of its own were in use, it would take a machine's."""
REMOVE_S = 30.0
_CONTROL = Path("/dev/loop-control")
_ADD, _REMOVE = 0x4C80, 0x4C81  # LOOP_CTL_ADD and LOOP_CTL_REMOVE of linux/loop.h
_LOSETUP = """#!/bin/sh
if [ "$1" = --find ] && [ $# -gt 1 ]; then
    exec 9<"$0" && flock 9
    for device in /dev/loop[0-9]*; do
        if [ ! -e "/sys/block/${device#/dev/}/loop" ]; then
            shift
            exec /usr/sbin/losetup "$device" "$@"
        fi
    done
fi
exec /usr/sbin/losetup "$@"
"""


def install_losetup(root: Path) -> None:
    """Make `losetup --find FILE` choose one of the devices of the machine at `root`.

    Debian 13's would choose a free one of the host's first eight, which the machine cannot open.
    """
    wrapper = root / "usr/local/sbin/losetup"
    wrapper.write_text(_LOSETUP)
    wrapper.chmod(0o755)


def create(record: Path) -> str:
    """Create a device, and add it to `record`. Return its line for a machine's tmpfiles.d."""
    with _CONTROL.open("wb") as control:
        for number in range(HOST_DEVICES):
            with contextlib.suppress(FileExistsError):
                fcntl.ioctl(control, _ADD, number)
        for number in itertools.count(FIRST_NUMBER):
            with contextlib.suppress(FileExistsError):
                fcntl.ioctl(control, _ADD, number)
                break
    with record.open("a") as file:
        file.write(f"{number}\n")
    major_minor = Path(f"/sys/block/loop{number}/dev").read_text().strip()
    return f"b /dev/loop{number} 0660 - - - {major_minor}\n"


def remove_all(record: Path) -> None:
    """Detach and remove the devices in `record`. The machine's processes must have exited."""
    if not record.exists():
        return
    deadline = time.monotonic() + REMOVE_S
    for number in map(int, record.read_text().split()):
        if Path(f"/sys/block/loop{number}/loop").exists():
            subprocess.run(["losetup", "--detach", f"/dev/loop{number}"], capture_output=True)
        while not _try_remove(number):
            if time.monotonic() > deadline:
                raise RuntimeError(f"/dev/loop{number} is still in use")
            time.sleep(0.02)
    record.unlink()


def _try_remove(number: int) -> bool:
    """Remove a device if it exists. Return False if it is still in use."""
    with _CONTROL.open("wb") as control:
        try:
            fcntl.ioctl(control, _REMOVE, number)
        except OSError as error:
            if error.errno not in (errno.EBUSY, errno.ENODEV):
                raise
            return error.errno == errno.ENODEV
    return True
