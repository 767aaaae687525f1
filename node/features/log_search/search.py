"""Search the live and archived logs of one node, and merge the matching lines by time.

A search makes passes over the selected containers. The first pass returns the history, and each
later one what was written since. Memory holds one block of each container whose log covers the time
that the merge has reached.

Readers also yield marks, which are lines without text. A mark lets the merge postpone opening a log
until its time has come, and lets the caller regain control in a long stretch without matches.
"""

from __future__ import annotations

import contextlib
import heapq
import time
from collections.abc import Generator, Iterable, Iterator
from operator import itemgetter
from typing import BinaryIO

from holdfast.api import selectors
from holdfast.api.log_files.log_blocks import BlockReader, LogBlock
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.node.logs import matching, segments
from holdfast.node.logs.archive import LogArchive, LoggedPod
from holdfast.node.logs.matching import LineJoiner, LineMatcher
from holdfast.node.logs.segments import (
    DISORDER_NS,
    END_OF_TIME_NS,
    LogSegment,
    SegmentKey,
)

BATCH_BYTES = 48 << 10
LINE_OVERHEAD_BYTES = 96
"""What a line counts for in a batch, beside its text."""
STEP_S = 0.1
"""How long a search works on one batch before others get their turn."""

_Line = tuple[int, bytes | None, bool, "_ContainerLog"]
"""The time in nanoseconds, the text or None for a mark, whether it is stderr, and the source."""


def selects(query: wire.NodeLogSearch, labels: selectors.LabelSelector, pod: LoggedPod) -> bool:
    """Return whether a search covers a pod. `labels` is the parsed selector of the request."""
    request = query.request
    namespace_created = query.namespace_created_s, query.namespace_created_revision
    return (
        pod.namespace == request.namespace
        and (pod.created_s, pod.revision) >= namespace_created
        and (request.resource != "pods" or request.name in ("", pod.name))
        and (not query.owners or pod.owner in query.owners or pod.workload in query.owners)
        and labels.matches(pod.labels)
    )


class NodeSearch:
    """One search of a node's logs. Use it in one thread at a time."""

    def __init__(self, archive: LogArchive, query: wire.NodeLogSearch) -> None:
        """Raises ApiError if the pattern or the selector is invalid."""
        request = query.request
        self.archive = archive
        self.matcher = LineMatcher(request.pattern, ignore_case=request.ignore_case)
        self.blocks = BlockReader()
        self.since_ns = int(request.since_time * 1e9)
        self.until_ns = int(request.until_time * 1e9) or END_OF_TIME_NS
        self.problem = ""
        """Describes a log that could not be read, until a batch reports it."""
        self._query = query
        self._labels = selectors.parse_labels(request.label_selector)
        self._logs: dict[tuple[str, str], _ContainerLog] = {}  # by pod UID and container
        self._finished_uids: set[str] = set()
        self._has_pods = False
        self._is_first_pass = True

    def next_pass(self, live_pods: Iterable[LoggedPod]) -> Generator[wire.NodeLogBatch]:
        """Yield the lines that no earlier pass has returned, in at least one batch."""
        request = self._query.request
        logs = []
        for count, pod in enumerate(self._select_pods(live_pods), 1):
            logs += self._list_logs(pod)
            if count % 256 == 0:
                yield self._new_batch()
        if self._is_first_pass and request.HasField("tail_lines"):
            yield from self._skip_to_tail(logs, request.tail_lines)
        batch, batch_bytes, ends_at = self._new_batch(), 0, time.monotonic() + STEP_S
        lines = heapq.merge(*(log.read_lines() for log in logs), key=itemgetter(0))
        for time_ns, text, is_stderr, log in lines:
            if text is not None:
                batch.lines.add(
                    time_ns=time_ns,
                    pod=log.pod.name,
                    container=log.container,
                    text=text,
                    stderr=is_stderr,
                )
                batch_bytes += len(text) + LINE_OVERHEAD_BYTES
            if batch_bytes >= BATCH_BYTES or time.monotonic() >= ends_at:
                batch.progress_ns = time_ns
                yield batch
                batch, batch_bytes, ends_at = self._new_batch(), 0, time.monotonic() + STEP_S
        batch.caught_up, self._is_first_pass = self._is_first_pass, False
        batch.problem, self.problem = self.problem, ""
        yield batch

    def _new_batch(self) -> wire.NodeLogBatch:
        return wire.NodeLogBatch(has_pods=self._has_pods)

    def _select_pods(self, live_pods: Iterable[LoggedPod]) -> list[LoggedPod]:
        """Return the selected pods that may have unread lines, and forget pods that are gone."""
        pods = {pod.uid: pod for pod in (*self.archive.pods(), *live_pods)}
        self._finished_uids &= pods.keys()
        unfinished = pods.keys() - self._finished_uids
        self._logs = {key: log for key, log in self._logs.items() if key[0] in unfinished}
        selected = [
            pod
            for pod in pods.values()
            if pod.uid in unfinished and selects(self._query, self._labels, pod)
        ]
        self._has_pods |= bool(selected)
        return selected

    def _list_logs(self, pod: LoggedPod) -> list[_ContainerLog]:
        request = self._query.request
        is_live = self.archive.is_live(pod)
        containers = self.archive.containers(pod)
        if containers and not is_live:
            self._finished_uids.add(pod.uid)
        logs = []
        for container in sorted(containers):
            if request.container in ("", container):
                if (log := self._logs.get((pod.uid, container))) is None:
                    log = self._logs[pod.uid, container] = _ContainerLog(self, pod, container)
                    log.after_ns = self._query.resume_after_ns.get(f"{pod.name}/{container}", -1)
                log.refresh(is_last_pass=not (is_live and request.follow))
                logs.append(log)
        return logs

    def _skip_to_tail(self, logs: list[_ContainerLog], count: int) -> Iterator[wire.NodeLogBatch]:
        """Read backwards to find a time with `count` matches after it, and start from there.

        This may leave more lines than `count`. The control node trims them.
        """
        if count == 0:
            for log in logs:
                log.skip_listed()
            return
        oldest_ns, ends_at = END_OF_TIME_NS, time.monotonic() + STEP_S
        backwards = (log.read_times_backwards() for log in logs)
        for time_ns, is_match in heapq.merge(*backwards, reverse=True):
            if is_match:
                oldest_ns, count = min(oldest_ns, time_ns), count - 1
                if count == 0:
                    self.since_ns = oldest_ns
                    return
            if time.monotonic() >= ends_at:
                yield self._new_batch()
                ends_at = time.monotonic() + STEP_S


class _ContainerLog:
    """A search's position in the log of one container, across its runs."""

    def __init__(self, search: NodeSearch, pod: LoggedPod, container: str) -> None:
        self.pod = pod
        self.container = container
        self.after_ns = -1
        """Lines up to this time have been delivered by an earlier stream."""
        self._search = search
        self._segments: list[LogSegment] = []
        self._offsets: dict[SegmentKey, int] = {}
        self._joiner = LineJoiner()
        self._run = 0
        self._is_last_pass = False

    @property
    def _since_ns(self) -> int:
        return max(self._search.since_ns, self.after_ns + 1)

    def refresh(self, *, is_last_pass: bool) -> None:
        """List the segments. The pass reads each up to the size that it has now."""
        self._is_last_pass = is_last_pass
        with self._report_errors():
            self._segments = self._search.archive.list_segments(self.pod, self.container)
        self._offsets = {
            segment.key: self._offsets.get(segment.key, 0) for segment in self._segments
        }

    def skip_listed(self) -> None:
        """Treat everything that has been listed as read."""
        self._offsets = {segment.key: segment.size_bytes for segment in self._segments}

    def read_lines(self) -> Iterator[_Line]:
        """Yield the unread matching lines, and marks."""
        for segment in self._segments:
            start = self._offsets[segment.key]
            if start >= segment.size_bytes:
                continue
            self._offsets[segment.key] = segment.size_bytes
            if not self._is_in_range(segment.key.first_ns, segment.written_ns):
                continue
            if segment.key.run != self._run:
                self._run = segment.key.run
                yield from self._match(self._joiner.flush())
            yield segment.key.first_ns, None, False, self
            with self._report_errors(), self._open(segment, start) as blocks:
                for file, block in blocks:
                    yield block.first_ns, None, False, self
                    records = self._search.blocks.read(file, block)
                    end = segment.size_bytes - block.offset
                    records = records[max(0, start - block.offset) : end]
                    whole = records[: records.rfind(b"\n") + 1]
                    if block.size_bytes >= end:
                        # The runtime may be in the middle of writing the last record.
                        self._offsets[segment.key] -= len(records) - len(whole)
                    yield from self._match(self._joiner.join(whole))
        if self._is_last_pass:
            yield from self._match(self._joiner.flush())

    def read_times_backwards(self) -> Iterator[tuple[int, bool]]:
        """Yield the times of matches (True) and marks (False), newest first.

        Blocks with split lines are not counted, which can only make the tail start earlier.
        """
        for segment in reversed(self._segments):
            if self._is_in_range(segment.key.first_ns, segment.written_ns):
                yield segment.written_ns + DISORDER_NS, False
                with self._report_errors(), self._open(segment, 0) as blocks:
                    for file, block in reversed(blocks):
                        records = self._search.blocks.read(file, block)
                        if not matching.has_partial_records(records):
                            times = [line[0] for line in self._match(records)]
                            yield from ((time_ns, True) for time_ns in reversed(times))
                        yield block.first_ns, False

    def _match(self, records: bytes) -> Iterator[_Line]:
        since_ns, until_ns = self._since_ns, self._search.until_ns
        for time_ns, text, is_stderr in self._search.matcher.matches(records):
            if since_ns <= time_ns <= until_ns:
                yield time_ns, text, is_stderr, self

    def _is_in_range(self, first_ns: int, last_ns: int) -> bool:
        return (
            last_ns + DISORDER_NS >= self._since_ns
            and first_ns - DISORDER_NS <= self._search.until_ns
        )

    @contextlib.contextmanager
    def _open(self, listed: LogSegment, start: int) -> Iterator[list[tuple[BinaryIO, LogBlock]]]:
        """Open a segment, and yield its blocks from `start` on that are in the time range."""
        opened = self._search.archive.open_segment(self.pod, self.container, listed)
        if opened is None:
            yield []
            return
        file, segment = opened
        with file:
            blocks = segments.list_blocks(file, segment, start, listed.size_bytes)
            yield [
                (file, block)
                for block in blocks
                if self._is_in_range(block.first_ns, block.last_ns)
            ]

    @contextlib.contextmanager
    def _report_errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            name = f"{self.pod.name}/{self.container}"
            self._search.problem = f"cannot read a log of {name}: {error.strerror or error}"
