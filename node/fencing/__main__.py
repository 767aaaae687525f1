"""The fencing watchdog process, which stops fenced pods when the node's lease expires.

A fenced pod is one that must never run on two nodes at the same time.

Its last argument is DIR, the directory that it shares with the node agent. The file DIR/held lists
the pods, and the watchdog exits when the list is empty. A new watchdog replaces the running one, so
an upgrade leaves no old process behind. It writes one byte to standard output once it is watching.
With `--end` as the first argument, it only stops the running watchdog, without affecting any pod.
"""

import contextlib
import fcntl
import os
import signal
import sys
import time

from holdfast.node.fencing import protocol, signals

EVERY_S = 0.25
"""The polling interval.

A host that resumes from suspend may run fenced pods for this long after the lease expired.
"""
MOUNT = "/sys/fs/cgroup"


def watch(directory: str, boot: str, mount: str = MOUNT) -> None:
    """Stop the listed pods whenever the lease has expired, and return once no pod is listed.

    `boot` is the host's boot ID, and `mount` is the cgroup mount point. All processes in a pod's
    cgroup are stopped, except those of its sandbox. If a file cannot be read, its last contents
    apply.
    """
    fenced_pods, expires_at = None, 0.0
    signalled: set[str] = set()  # The containers that got SIGTERM since the lease expired.
    while True:
        with contextlib.suppress(OSError):
            fenced_pods = protocol.parse(_text(f"{directory}/{protocol.HELD}"))
            expires_at = protocol.parse_expiry(_text(f"{directory}/{protocol.UNTIL}"))
        if fenced_pods is not None and protocol.is_over(fenced_pods, boot):
            return
        now = time.clock_gettime(time.CLOCK_BOOTTIME)
        expired = protocol.to_terminate(fenced_pods or protocol.NOTHING, boot, expires_at, now)
        if not expired:
            signalled.clear()
        for pod in expired:
            signalled |= signals.terminate(mount, pod.group, pod.spared, signalled)
        for pod in protocol.to_kill(fenced_pods or protocol.NOTHING, boot, expires_at, now):
            signals.kill(mount, pod.group, pod.spared)
        time.sleep(EVERY_S)


def take_over(directory: str) -> int:
    """Terminate the running watchdog, take its lock and return the lock's descriptor."""
    lock = os.open(f"{directory}/{protocol.LOCK}", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    while True:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            holder_pid = os.pread(lock, 32, 0).decode()
            # The holder may not have written its PID yet, so check that this one is a watchdog.
            arguments = _text(f"/proc/{holder_pid}/cmdline").split("\0")
            if protocol.PROGRAM in arguments:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(holder_pid), signal.SIGTERM)
            time.sleep(0.01)
        else:
            return lock


def _text(path: str) -> str:
    """Return a file's contents, or "" if it does not exist. Raises OSError for other failures."""
    try:
        with open(path) as file:  # noqa: PTH123  # pathlib costs a megabyte.
            return file.read()
    except (FileNotFoundError, ProcessLookupError):
        return ""


def main(arguments: list[str]) -> int:
    """Run the watchdog and return its exit code."""
    directory = arguments[-1]
    lock = take_over(directory)
    os.ftruncate(lock, 0)
    if arguments[0] == "--end":
        return 0
    os.pwrite(lock, str(os.getpid()).encode(), 0)
    boot = _text("/proc/sys/kernel/random/boot_id").strip()
    os.write(1, b"\n")
    os.close(1)
    watch(directory, boot)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
