"""The state of one container within a pod's state machine.

These are plain records. `transitions` and `sync` change them, and `status` turns them into a
ContainerStatus.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import math
from enum import StrEnum
from typing import NamedTuple

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects import readiness
from holdfast.api.objects.terminations import RESTARTED_BY_OPERATION
from holdfast.node.machine.backoff import (
    CRASH_FIRST_S,
    CRASH_MAX_S,
    PULL_FIRST_S,
    PULL_MAX_S,
    RetryBackoff,
)
from holdfast.node.machine.events import ProbeKind
from holdfast.node.machine.instructions import RunProbe
from holdfast.node.machine.probes import ListenerState, ProbeState

AFTER_WAIT_S = 2
"""The minimum time from SIGTERM to SIGKILL if a preStop hook or other containers delayed a stop."""
OUT_OF_MEMORY = "OOMKilled"  # The reason that users see.
UNKNOWN_CODE = 137
RESTARTING_ALL = "RestartingAllContainers"
"""The waiting reason of a container that runs again because of a RestartAllContainers rule."""


class ContainerStage(StrEnum):
    """The stage that a container has reached in its current attempt."""

    WAITING = "waiting"  # May start at `next_at`.
    PULLING = "pulling"  # EnsureImage is in progress.
    PULLED = "pulled"  # Waits for the sandbox and the volumes.
    STARTING = "starting"  # StartContainer is in progress.
    RUNNING = "running"
    STOPPED = "stopped"  # Exited and will not restart.


class ContainerExit(NamedTuple):
    """How one run of a container ended. Times are in Unix seconds."""

    id: str
    exit_code: int
    reason: str
    message: str
    started_at: float  # 0.0 if it never ran.
    finished_at: float

    @property
    def ran_s(self) -> float:
        """How long the container ran."""
        return self.finished_at - self.started_at if self.started_at else 0.0


class StartCheckpoint(NamedTuple):
    """A start that the agent requested from the runtime. The container may or may not have run."""

    attempt: int
    id: str


class ContainerStop:
    """The progress of stopping a running container.

    - `until`: when the grace period ends.
    - `requested_until`: the deadline that was given to the runtime, or infinity if none was.
    - `retry_at`: the earliest time to retry a failed stop.
    - `hook_due`, `in_hook`: whether the preStop hook has yet to run, or is running.
    - `keeps_serving`: whether the container stays ready for as long as it passes its readiness
      probe. Otherwise it is unready from the start of the stop.
    - `waits`: whether the stop is waiting for the hook or for other containers.
    - `waited`: whether the stop has ever had to wait for them.
    """

    __slots__ = (
        "grace_s",
        "hook_due",
        "in_hook",
        "keeps_serving",
        "requested_until",
        "retry_at",
        "until",
        "waited",
        "waits",
    )

    def __init__(
        self, grace_s: int, now: float, *, hook: bool, keeps_serving: bool = False
    ) -> None:
        self.grace_s = grace_s
        self.keeps_serving = keeps_serving
        self.hook_due = hook and grace_s > 0
        self.in_hook = self.waits = self.waited = False
        self.retry_at = 0.0
        self.begin(now)

    def begin(self, now: float) -> None:
        """Start or restart the grace period."""
        self.until = now + self.grace_s
        self.requested_until = math.inf

    def shorten(self, grace_s: int, now: float) -> None:
        """Switch to a shorter grace period, counted from now, if that ends sooner."""
        if grace_s < self.grace_s and now + grace_s < self.until:
            self.grace_s, self.until = grace_s, now + grace_s

    def left_s(self, now: float) -> int:
        """Return the remaining grace period in whole seconds.

        If the stop waited for a hook or for other containers, the result is at least AFTER_WAIT_S.
        """
        return max(AFTER_WAIT_S if self.waited else 0, round(self.until - now))


class ContainerResize:
    """A resize that the runtime has yet to apply.

    `current` holds the resources that the container runs with, and `current_pod` the pod-level
    resources whose limits it inherited. `in_flight` is set while a ResizeContainer instruction is
    in progress, which applies the pod-level resources `requested_pod`. `why` is the last error.
    """

    __slots__ = ("current", "current_pod", "in_flight", "requested_pod", "retry", "why")

    def __init__(
        self, current: core.ResourceRequirements, current_pod: core.ResourceRequirements
    ) -> None:
        self.current = current
        self.current_pod = self.requested_pod = current_pod
        self.in_flight = False
        self.retry = RetryBackoff()
        self.why = ""


class ContainerRecord:
    """The state of one container.

    Runs are numbered from 0. `attempt` is the number of the current or next run. `restarts` is the
    number of the last run that started, and is the restart count that users see. `ended` is the
    last exit, and `ended_before` the exit before that. `next_at` is the earliest time at which a
    waiting container may start.
    """

    __slots__ = (
        "attempt",
        "crash_delay_s",
        "crash_first_s",
        "crash_max_s",
        "disrupted",
        "ended",
        "ended_before",
        "failed_at",
        "failures",
        "files_from",
        "first_status",
        "hook_failure",
        "id",
        "image_ref",
        "in_hook",
        "init",
        "interrupted",
        "listener_state",
        "name",
        "next_at",
        "out_of_memory",
        "probes",
        "pull_retry",
        "replace",
        "resize",
        "restart_announced",
        "restarts",
        "sidecar",
        "spec",
        "stage",
        "start_retry",
        "started",
        "started_at",
        "stopping",
        "target",
        "wait_message",
        "wait_reason",
    )

    def __init__(
        self,
        spec: core.Container,
        *,
        init: bool,
        target: str | None = None,
        crash_max_s: float = CRASH_MAX_S,
        crash_first_s: float = CRASH_FIRST_S,
    ) -> None:
        """Create the record of a container that has not started yet.

        `target` is None unless the container is ephemeral. Then it is the targetContainerName, or
        "" if there is none. `crash_max_s` and `crash_first_s` are the longest and the first restart
        delay.
        """
        self.spec = spec
        self.name = spec.name
        self.init = init
        self.target = target
        self.sidecar = init and spec.restartPolicy == "Always"
        self.stage = ContainerStage.WAITING
        self.attempt = 0
        self.restarts = 0
        self.failures = 0  # How many runs this agent has seen fail by themselves.
        self.failed_at: tuple[float, ...] = ()  # When the last did, if the limit has a window.
        self.id = ""
        self.image_ref = ""
        self.started = False  # It runs, and its postStart hook and startup probe succeeded.
        self.started_at = 0.0
        self.next_at = 0.0
        self.crash_delay_s = -1.0  # The delay before the last restart, or -1.0 if there was none.
        self.crash_max_s = crash_max_s
        self.crash_first_s = crash_first_s
        self.pull_retry: RetryBackoff | None = None
        self.start_retry: RetryBackoff | None = None
        self.ended: ContainerExit | None = None
        self.ended_before: ContainerExit | None = None
        self.wait_reason = ""
        self.wait_message = ""
        self.probes: tuple[ProbeState, ...] = ()  # An unanswered first request is the last.
        self.listener_state: ListenerState | None = None  # It is among `probes` too.
        self.first_status = 0  # The HTTP status of the answer to its first request.
        self.in_hook = False  # The postStart hook is running.
        self.hook_failure = ""  # The postStart hook's error, which ends the run.
        self.stopping: ContainerStop | None = None  # Set once this run must stop.
        # The last run was cut short, for example by `holdfast down`. The container starts again
        # whatever its exit code was.
        self.interrupted = False
        self.disrupted = False  # This run may have been asked to exit, even without `stopping`.
        self.out_of_memory = False  # The kernel OOM-killed a process in this run.
        self.replace = False  # Its spec changed, so it restarts whatever the policy.
        self.restart_announced = False  # An Operation restarts this run, which is unready.
        self.files_from = ""  # The ID of the run whose writable layer the next one takes over.
        self.resize: ContainerResize | None = None  # Set while its limits differ from its spec.

    @property
    def busy(self) -> bool:
        """Whether the container has a process or may be about to get one."""
        return self.stage is ContainerStage.RUNNING or self.stage is ContainerStage.STARTING

    @property
    def ready(self) -> bool:
        """Whether it has started, has answered its first request and passes its readiness probe.

        A container that is being stopped is ready only if its stop `keeps_serving`.
        """
        if not self.started or self.restart_announced:
            return False
        if self.stopping is not None and not self.stopping.keeps_serving:
            return False
        for probe_state in self.probes:
            if not probe_state.ok and probe_state.kind.decides_readiness:
                return False
        return True

    @property
    def done(self) -> bool:
        """Whether an init container has completed, or a sidecar has started."""
        if self.sidecar:
            return self.started
        last_exit = self.ended
        return (
            self.stage is ContainerStage.STOPPED
            and last_exit is not None
            and last_exit.exit_code == 0
        )

    def active_probes(self) -> tuple[ProbeState, ...]:
        """Return the probes to run. Until the startup probe succeeds, it is the only one.

        The readiness probe also waits for the answer to the first request, so that it runs right
        after that answer, and not up to a period later. It waits for the pod's port likewise.
        """
        if not self.started:
            return tuple(item for item in self.probes if item.kind is ProbeKind.STARTUP)
        if self.probes and self.probes[-1].kind is ProbeKind.FIRST_REQUEST:
            return tuple(item for item in self.probes if item.kind is not ProbeKind.READINESS)
        if (polls := self.listener_state) is None or polls.ok:
            return self.probes
        if not polls.follows_health_check:
            return tuple(item for item in self.probes if item.kind is not ProbeKind.READINESS)
        is_healthy = all(item.ok for item in self.probes if item.kind is ProbeKind.READINESS)
        return tuple(item for item in self.probes if is_healthy or item is not polls)

    def send_due_probes(self, now: float) -> list[RunProbe]:
        """Return the instructions for the probes that are due, and mark those probes as sent."""
        due = [probe_state for probe_state in self.active_probes() if probe_state.due(now)]
        for probe_state in due:
            probe_state.mark_sent(now)
        return [RunProbe(self.name, self.id, item.kind, item.probe) for item in due]

    def next_probe_at(self) -> float:
        """Return when the next probe is due, or infinity if none is waiting to be sent."""
        if not self.probes:
            return math.inf
        times = [item.next_at for item in self.active_probes() if not item.in_flight]
        return min(times) if times else math.inf

    @property
    def blocks_later_containers(self) -> bool:
        """Whether later containers must wait for this one's postStart hook.

        They wait while it is starting or running the hook, but not while it is in backoff.
        """
        if not self.spec.lifecycle.HasField("postStart"):
            return False
        return self.in_hook or self.stage in (
            ContainerStage.PULLING,
            ContainerStage.PULLED,
            ContainerStage.STARTING,
        )

    @property
    def has_run(self) -> bool:
        """Whether the container is running or has run before."""
        return self.stage is ContainerStage.RUNNING or self.ended is not None

    def wait(self, reason: str, message: str, until: float) -> None:
        """Set the waiting reason, and retry at `until`."""
        self.stage = ContainerStage.WAITING
        self.wait_reason, self.wait_message, self.next_at = reason, message, until

    def pull_failed(self, reason: str, message: str, now: float) -> bool:
        """Record a failed pull, and return whether it is the first in a row."""
        first = self.pull_retry is None
        if self.pull_retry is None:
            self.pull_retry = RetryBackoff(PULL_FIRST_S, PULL_MAX_S)
        self.pull_retry.fail(now)
        if reason == "ErrImagePull" and not first:
            message = f'Back-off pulling image "{self.spec.image}": {reason}: {message}'
            reason = "ImagePullBackOff"
        self.wait(reason, message, self.pull_retry.at)
        return first

    def mark_stopped_with_node(self) -> None:
        """Record that the last run ended because `holdfast down` or a shutdown stopped it."""
        if self.ended is not None:
            self.ended = self.ended._replace(reason=readiness.NODE_STOPPED)

    def record_exit(self, ended: ContainerExit) -> None:
        """Record how this run ended, and keep the previous exit."""
        if self.out_of_memory:
            ended = ended._replace(reason=OUT_OF_MEMORY)
        elif self.restart_announced and self.replace:
            ended = ended._replace(reason=RESTARTED_BY_OPERATION)
        self.out_of_memory = self.interrupted = self.restart_announced = self.disrupted = False
        self.ended_before, self.ended = self.ended, ended
        self.probes, self.listener_state = (), None
        self.started = self.in_hook = False
        self.stopping = None
        self.resize = None
