"""A ring buffer of the newest changes, in order, indexed by topic and shared by all watchers.

A watcher has a cursor (a revision) and reads what lies above it in its topic, so it pays only for
its own changes. The ring is complete above `base`; a watcher below that reads the store's history
first. The ring is limited in records and bytes, and evicts the oldest first. It remembers the last
change that it has evicted for each node, so the watches of quiet nodes resume without the history.

A topic is the set of changes to one resource, optionally narrowed to a namespace or node.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from holdfast.control.cache.events import ChangeRecord
from holdfast.control.cache.indexes import NODE
from holdfast.control.cache.selections import Topic

RECORDS_MAX = 16_384
BYTES_MAX = 48 << 20
FRESH_MAX = 2_048
"""The number of newest records that keep their encoded events.

Few watchers read older records, whose events would take 14 MB in a ring full of pods.
"""
NODE_TOPICS_MAX = 65_536
"""The most topics whose last evicted change is remembered. Beyond that, all are forgotten."""


class ChangeRing:
    """The change records above `base` and up to `revision`. Commits are added whole."""

    def __init__(
        self, revision: int, records_max: int = RECORDS_MAX, bytes_max: int = BYTES_MAX
    ) -> None:
        """Create an empty ring that starts at `revision`."""
        self.base = revision
        self.revision = revision
        self._records_max = records_max
        self._bytes_max = bytes_max
        self._bytes = 0
        self._records: deque[ChangeRecord] = deque()
        self._fresh: deque[ChangeRecord] = deque()  # the newest part of `_records`
        self._topics: dict[Topic, deque[ChangeRecord]] = {}
        # For the topics of nodes: the last revision above `_evicted_since` that has been evicted.
        self._evicted: dict[Topic, int] = {}
        self._evicted_since = revision

    def add(self, commit: Sequence[ChangeRecord]) -> dict[Topic, None]:
        """Add the records of one commit, and return the topics that they touch."""
        touched: dict[Topic, None] = {}
        for record in commit:
            self._records.append(record)
            self._bytes += record.size
            for topic in topics(record):
                touched[topic] = None
                topic_records = self._topics.get(topic)
                if topic_records is None:
                    topic_records = self._topics[topic] = deque()
                topic_records.append(record)
        self.revision = commit[-1].end
        while len(self._records) > self._records_max or self._bytes > self._bytes_max:
            self._evict()
        self._fresh.extend(commit)
        while len(self._fresh) > min(FRESH_MAX, len(self._records)):
            self._fresh.popleft().forget_events()
        return touched

    def _evict(self) -> None:
        record = self._records.popleft()
        self._bytes -= record.size
        self.base = record.revision
        for topic in topics(record):
            topic_records = self._topics[topic]
            topic_records.popleft()
            if not topic_records:
                del self._topics[topic]
            if topic[1] == NODE:
                self._evicted[topic] = record.revision
        if len(self._evicted) > NODE_TOPICS_MAX:
            self._evicted, self._evicted_since = {}, self.base

    def covers(self, topic: Topic, after: int) -> bool:
        """Return whether the ring has all of a topic's changes after the revision `after`."""
        if topic[1] == NODE:
            return after >= self._evicted.get(topic, self._evicted_since)
        return after >= self.base

    def read(self, topic: Topic, after: int, limit: int) -> tuple[list[ChangeRecord], int]:
        """Return a topic's records after the revision `after`, and the revision that they reach.

        The result has about `limit` records and never splits a commit. The ring must cover the
        topic from `after` on.
        """
        records: list[ChangeRecord] = []
        for record in reversed(self._topics.get(topic, ())):
            if record.revision <= after:
                break
            records.append(record)
        records.reverse()
        if len(records) <= limit:
            return records, self.revision
        end = records[limit - 1].end
        while limit < len(records) and records[limit].end == end:
            limit += 1
        return records[:limit], end


def topics(record: ChangeRecord) -> list[Topic]:
    """Return the topics that a record belongs to."""
    resource, namespace, _ = record.key
    all_topics: list[Topic] = [(resource, "", "")]
    if namespace:
        all_topics.append((resource, "namespace", namespace))
    if record.nodes:
        before, after = record.nodes
        all_topics.append((resource, NODE, after))
        if before != after:
            all_topics.append((resource, NODE, before))
    return all_topics
