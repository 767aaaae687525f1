"""A server outside the cluster, to which one project's programs report. It is also their queue.

A process keeps one connection for as long as it lives. It counts as running only if it answers a
ping, so no clock decides whether two processes have run together.
"""

from __future__ import annotations

import contextlib
import io
import queue
import socketserver
import threading
import time
from collections import Counter
from collections.abc import Iterator
from typing import Any

from tests.machines.namespaces import Namespace
from tests.shapes.checks import JobCounts, RunningProcess

ANSWER_S = 60.0
"""How long a process may take to answer. One that has ended closes its connection at once."""
_TAKE_S = 1.0


class ProjectTracker(socketserver.ThreadingTCPServer):
    """The state of one project's processes and jobs. Get one from `tracking`."""

    request_queue_size = 64

    def __init__(self, address: str) -> None:
        super().__init__((address, 0), _Handler)
        self.address = f"{address}:{self.server_address[1]}"
        self.is_releasing = False
        """While it is true, a long job goes on."""
        self.log: list[tuple[float, str]] = []
        self._lock = threading.Lock()
        self._processes: dict[io.BufferedRWPair, RunningProcess] = {}
        self._overlaps: list[tuple[RunningProcess, RunningProcess]] = []
        self._queue: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._jobs = JobCounts(Counter(), Counter(), Counter())

    def running(self) -> list[RunningProcess]:
        """Return the processes that answer now."""
        with self._lock:
            return sorted(self._ping())

    def take_overlaps(self) -> list[tuple[RunningProcess, RunningProcess]]:
        """Return the pairs of a service's processes that ran together since the last call."""
        with self._lock:
            overlaps, self._overlaps = self._overlaps, []
        return overlaps

    def jobs(self) -> JobCounts:
        """Return what has happened to all jobs so far."""
        with self._lock:
            return JobCounts(*(each.copy() for each in self._jobs))

    def enqueue(self, job: str) -> None:
        """Add a job. The workers take long over one whose name starts with "long"."""
        with self._lock:
            self._jobs.enqueued[job] += 1
        self._queue.put(job)

    def register(self, stream: io.BufferedRWPair, process: RunningProcess) -> None:
        """Record a start. The process waits for the answer, so it runs while the others answer."""
        with self._lock:
            self.log.append((time.time(), f"{process} starts"))
            others = (each for each in self._ping() if each.service == process.service)
            self._overlaps += ((each, process) for each in others)
            self._processes[stream] = process
            _send(stream, "ok")

    def answer(self, verb: str, job: str = "") -> str:
        """Carry out a call of the queue."""
        if verb == "is-releasing":
            return "yes" if self.is_releasing else "no"
        if verb == "enqueue":
            self.enqueue(job)
            return "ok"
        if verb == "take":
            try:
                job = self._queue.get(timeout=_TAKE_S)
            except queue.Empty:
                return ""
        with self._lock:
            {"take": self._jobs.taken, "finish": self._jobs.finished}[verb][job] += 1
        return job

    def shutdown_request(self, request: Any) -> None:
        """Close only this descriptor, because a process keeps its connection."""
        self.close_request(request)

    def server_close(self) -> None:
        super().server_close()
        for stream in self._processes:
            _close(stream)

    def _ping(self) -> list[RunningProcess]:
        for stream, process in [*self._processes.items()]:
            with contextlib.suppress(OSError):
                _send(stream, "ping")
                if stream.readline():
                    continue
            self.log.append((time.time(), f"{process} has ended by now"))
            del self._processes[stream]
            _close(stream)
        return [*self._processes.values()]


class QueueOnlyTracker(ProjectTracker):
    """A tracker that pings nobody, because a process that loses power neither answers nor ends."""

    def register(self, stream: io.BufferedRWPair, process: RunningProcess) -> None:
        self.log.append((time.time(), f"{process} starts"))
        _send(stream, "ok")
        _close(stream)


class _Handler(socketserver.BaseRequestHandler):
    server: ProjectTracker

    def handle(self) -> None:
        # The copy stays open for as long as its stream does, also after this call.
        with self.request.dup() as connection:
            connection.settimeout(ANSWER_S)
            stream = connection.makefile("rwb")
        with contextlib.suppress(OSError):
            match stream.readline().decode().split():
                case ["start", service, version]:
                    self.server.register(stream, RunningProcess(service, int(version)))
                    return
                case [verb, *arguments]:
                    _send(stream, self.server.answer(verb, *arguments))
        _close(stream)


def _send(stream: io.BufferedRWPair, line: str) -> None:
    stream.write(f"{line}\n".encode())
    stream.flush()


def _close(stream: io.BufferedRWPair) -> None:
    with contextlib.suppress(OSError):
        stream.close()


@contextlib.contextmanager
def tracking(
    home: Namespace, address: str, kind: type[ProjectTracker] = ProjectTracker
) -> Iterator[ProjectTracker]:
    """Yield a tracker that listens on a free port of an address in the namespace `home`."""
    with home.call(lambda: kind(address)) as tracker:
        threading.Thread(target=tracker.serve_forever).start()
        try:
            yield tracker
        finally:
            tracker.shutdown()
