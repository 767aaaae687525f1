"""Collect a container's termination message from its termination log file or its log tail.

Each run of a container gets a new file on the host, mounted at `terminationMessagePath`. With
`terminationMessagePolicy: FallbackToLogsOnError`, the last log lines become the message of a
container that fails without writing to that file. The size limits are the kubelet's.

With any policy, the log becomes the message if it only says that the command could not be executed.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from pathlib import Path

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.objects.terminations import is_exec_failure
from holdfast.node.dependencies import NodeDependencies
from holdfast.node.machine import events
from holdfast.node.machine.events import Event
from holdfast.node.machine.pod import PodMachine
from holdfast.node.specs import builder, mounts
from holdfast.node.specs.builder import NodeContext
from holdfast.node.streams import logs
from holdfast.node.streams.logformat import parse
from holdfast.node.timers import TimerHeap
from holdfast.runtime.interface import ContainerState, RuntimeContainer

POD_BYTES_MAX = 12 << 10
"""The limit for a whole pod, divided equally among its containers."""
FILE_BYTES_MAX = 4 << 10
LOG_BYTES_MAX = 2 << 10
LOG_LINES_MAX = 80
LOG_BLOCK_BYTES = 64 << 10
"""How much of a log's end is read: enough for LOG_BYTES_MAX of text or for LOG_LINES_MAX lines."""
EXEC_FAILURE_CODES, EXEC_FAILURE_S = (1, 126, 127, 255), 5.0
"""The exit codes of a command that could not be executed, and how soon it ends at most."""


def prepare(file: Path) -> None:
    """Create a run's empty, world-writable termination file, and remove stale ones.

    The files are named by attempt number. The previous run's file is kept.
    Raises OSError.
    """
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(b"")
    file.chmod(0o666)
    for old in file.parent.iterdir():
        if int(old.name) < int(file.name) - 1:
            old.unlink()


def with_termination_message(
    node_context: NodeContext, pod: core.Pod, container: RuntimeContainer
) -> RuntimeContainer:
    """Return the container with its termination message added, if it has exited.

    This is for containers that exited while the agent was down.
    """
    containers = (*pod.spec.initContainers, *pod.spec.containers)
    spec = next((item for item in containers if item.name == container.name), None)
    if spec is None or container.state is not ContainerState.EXITED:
        return container
    text = _read_file(node_context, pod, container.name, container.attempt)
    if not text and _falls_back(spec, container.exit_code):
        text = _read_log_tail(node_context, pod, container.name, container.attempt)
    return container._replace(message=_join_messages(container.message, text))


class TerminationMessages:
    """Adds the termination message to each ContainerExited event on its way to the state machine.

    Files are read on the event loop, because they are small and were just written.
    """

    def __init__(
        self,
        deps: NodeDependencies,
        timers: TimerHeap,
        machines: Mapping[str, PodMachine],
        deliver: Callable[[str, Event], None],
    ) -> None:
        self._deps = deps
        self._timers = timers
        self._machines = machines
        self._deliver = deliver

    def deliver(self, uid: str, event: Event) -> None:
        """Deliver an event to a pod's state machine.

        An exit that needs the log fallback is delayed briefly, because the runtime reports it
        before the last lines are written.
        """
        machine = self._machines.get(uid)
        if machine is None or not isinstance(event, events.ContainerExited):
            self._deliver(uid, event)
            return
        record = machine.find(event.container)
        if record is None or record.id != event.id:
            self._deliver(uid, event)
            return
        text = _read_file(self._deps.node_context, machine.pod, record.name, record.restarts)
        if not text and _falls_back(record.spec, event.exit_code):
            due_at = self._timers.now() + logs.IDLE_S
            self._timers.at(due_at, self._deliver_from_log, machine, event, record.restarts)
        elif not text and _may_be_exec_failure(event, record.started_at):
            self._deliver_with_exec_failure(machine, event, record.restarts, True)
        else:
            self._deliver_with_message(uid, event, text)

    def _deliver_with_exec_failure(
        self, machine: PodMachine, event: events.ContainerExited, attempt: int, may_wait: bool
    ) -> None:
        text = _read_log_tail(self._deps.node_context, machine.pod, event.container, attempt)
        if not text and may_wait:
            due_at = self._timers.now() + logs.IDLE_S
            self._timers.at(due_at, self._deliver_with_exec_failure, machine, event, attempt, False)
        else:
            self._deliver_with_message(machine.uid, event, text if is_exec_failure(text) else "")

    def _deliver_from_log(
        self, machine: PodMachine, event: events.ContainerExited, attempt: int
    ) -> None:
        text = _read_log_tail(self._deps.node_context, machine.pod, event.container, attempt)
        self._deliver_with_message(machine.uid, event, text)

    def _deliver_with_message(self, uid: str, event: events.ContainerExited, text: str) -> None:
        self._deliver(uid, event._replace(message=_join_messages(event.message, text)))


def _falls_back(spec: core.Container, exit_code: int) -> bool:
    return exit_code != 0 and spec.terminationMessagePolicy == "FallbackToLogsOnError"


def _may_be_exec_failure(event: events.ContainerExited, started_at: float) -> bool:
    is_short = event.finished_at - started_at < EXEC_FAILURE_S
    return is_short and event.exit_code in EXEC_FAILURE_CODES


def _join_messages(runtime: str, container: str) -> str:
    """Join the runtime's message and the container's."""
    return ": ".join(text for text in (runtime, container) if text)


def _read_file(node_context: NodeContext, pod: core.Pod, name: str, attempt: int) -> str:
    file = mounts.termination_file(node_context.pod_directory(pod.metadata.uid), name, attempt)
    try:
        return _decode_and_truncate(_read_tail(file, FILE_BYTES_MAX), pod)
    except FileNotFoundError:  # An earlier Holdfast release created the container without the file.
        return ""
    except OSError as error:
        return f"Error on reading termination log {file}: {error.strerror}"


def _read_log_tail(node_context: NodeContext, pod: core.Pod, name: str, attempt: int) -> str:
    path = node_context.log_directory(pod) / builder.log_name(name, attempt)
    data = b""
    try:
        for file in reversed(logs.list_log_files(path)):
            data = _read_tail(file, LOG_BLOCK_BYTES) + data
            if len(data) >= LOG_BLOCK_BYTES:
                break
    except OSError as error:
        return f"Error on reading termination message from logs: {error.strerror}"
    text = b"".join(line.text for record in data.split(b"\n") if (line := parse(record)))
    lines = text.split(b"\n")[-LOG_LINES_MAX - text.endswith(b"\n") :]
    return _decode_and_truncate(b"\n".join(lines)[-LOG_BYTES_MAX:], pod)


def _read_tail(file: Path, size: int) -> bytes:
    """Return at most the last `size` bytes of a file."""
    with file.open("rb") as opened:
        opened.seek(max(0, opened.seek(0, 2) - size))
        return opened.read(size)


def _decode_and_truncate(data: bytes, pod: core.Pod) -> str:
    """Return valid UTF-8 text, truncated to one container's share of the pod's limit."""
    spec = pod.spec
    count = len(spec.containers) + len(spec.initContainers) + len(spec.ephemeralContainers)
    encoded = data.decode("utf-8", "replace").encode()
    return encoded[: POD_BYTES_MAX // count].decode("utf-8", "ignore")
