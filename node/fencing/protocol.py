"""The files through which the node agent instructs the fencing watchdog.

Some pods must never run on two nodes at once. The watchdog is a separate process that stops those
pods when the node's lease expires. The files outlive the agent and the watchdog, and survive
upgrades, so their names and formats must not change. The file "held" contains the boot ID and then
one line per pod. The file "until" contains the lease's expiry in seconds of CLOCK_BOOTTIME, which
keeps running during suspend. It is overwritten in place at every renewal.

Pure module: no I/O, clock or randomness.
"""

from typing import NamedTuple

DIRECTORY = "leash"
"""The directory that holds these files, below the agent's data directory.

The name is kept for compatibility with earlier Holdfast releases.
"""
PROGRAM = __name__.rpartition(".")[0]
"""The module that runs the watchdog."""
HELD = "held"
"""The name of the file that lists the pods to stop when the lease expires."""
UNTIL = "until"
"""The name of the file that holds the lease's expiry."""
LOCK = "lock"
"""The file that the running watchdog locks and writes its PID into."""
STOP_S = 10.0
"""The time between SIGTERM and SIGKILL. The control plane allows for it before replacing a pod."""


class FencedPod(NamedTuple):
    """A pod to stop when the lease expires. Its cgroup paths are relative to each hierarchy."""

    uid: str
    group: str
    """The pod's cgroup."""
    spared: str
    """The cgroup of the sandbox, which runs no user code and is not killed."""


class FencedPods(NamedTuple):
    """The contents of the `held` file."""

    boot: str
    """The host's boot ID. After a reboot, none of these pods is running."""
    pods: tuple[FencedPod, ...]


NOTHING = FencedPods("", ())
"""The value of an empty or missing `held` file: no pods."""


def serialize(fenced_pods: FencedPods) -> str:
    """Return the text of the `fenced_pods` file. The caller writes it to disk."""
    return "".join("\t".join(line) + "\n" for line in ((fenced_pods.boot,), *fenced_pods.pods))


def parse(text: str) -> FencedPods:
    """Parse the `held` file. Malformed lines are skipped, and an empty text gives NOTHING."""
    boot, *lines = text.splitlines() or [""]
    parts = [line.split("\t") for line in lines]
    return FencedPods(
        boot, tuple(FencedPod(*part) for part in parts if len(part) == len(FencedPod._fields))
    )


def parse_expiry(text: str) -> float:
    """Parse the `until` file. Return 0.0 if there never was a lease."""
    try:
        return float(text)
    except ValueError:
        return 0.0


def to_terminate(
    fenced_pods: FencedPods, boot: str, until_s: float, now: float
) -> tuple[FencedPod, ...]:
    """Return the pods to send SIGTERM to: all of them once the lease has expired, or else none.

    `boot` is the host's current boot ID, and `until_s` is the lease's expiry.
    """
    return fenced_pods.pods if fenced_pods.boot == boot and now >= until_s else ()


def to_kill(
    fenced_pods: FencedPods, boot: str, until_s: float, now: float
) -> tuple[FencedPod, ...]:
    """Return the pods that have had their time to stop after SIGTERM."""
    return to_terminate(fenced_pods, boot, until_s + STOP_S, now)


def is_over(fenced_pods: FencedPods, boot: str) -> bool:
    """Return whether there are no pods left to watch."""
    return fenced_pods.boot != boot or not fenced_pods.pods
