"""Derive Docker's events from the states that a container's pod goes through.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from holdfast.api.objects.run_states import is_halted
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations.containers import ProjectContainer


class ContainerEvent(NamedTuple):
    """Something that has happened to a container."""

    action: str
    """Docker's word, such as "start" or "die"."""
    recorded_at: int | None = None
    """Its Unix time, if the pod has a record of that."""
    exit_code: int | None = None


def between(before: ProjectContainer | None, after: ProjectContainer) -> Iterator[ContainerEvent]:
    """Yield the events that lead from one state to the next. Without `before`, all known ones."""
    assert after.pod is not None
    if before is None:
        yield ContainerEvent("create", after.pod.metadata.creationTimestamp.seconds)
    earlier = _runs(before) if before else {}
    yield from (event for key, event in _runs(after).items() if key not in earlier)
    was_ready, is_ready = (bool(c and c.status and c.status.ready) for c in (before, after))
    is_checked = after.spec.HasField("readinessProbe") and after.state is DockerState.RUNNING
    is_stopping = after.pod.metadata.HasField("deletionTimestamp") or is_halted(after.pod)
    if is_checked and was_ready != is_ready and not is_stopping:
        yield ContainerEvent(f"health_status: {'healthy' if is_ready else 'unhealthy'}")


def _runs(container: ProjectContainer) -> dict[tuple[str, str], ContainerEvent]:
    """Return the starts and exits of a container's last two runs, by the run's ID and action."""
    found: dict[tuple[str, str], ContainerEvent] = {}
    if (status := container.status) is None:
        return found
    for state in (status.lastState, status.state):
        if state.HasField("running"):
            started_at = state.running.startedAt.seconds
            found[status.containerID, "start"] = ContainerEvent("start", started_at)
        elif state.HasField("terminated"):
            run, ended = state.terminated.containerID, state.terminated
            found[run, "start"] = ContainerEvent("start", ended.startedAt.seconds)
            found[run, "die"] = ContainerEvent("die", ended.finishedAt.seconds, ended.exitCode)
    return found
