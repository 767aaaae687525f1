"""Decides which objects a watch selects, and which event a change produces for it.

The watch cache keeps recent changes in a ring buffer, which indexes them by topic: by resource, by
namespace and by node. Each selection reads the narrowest topic that holds all its changes. An
object that leaves the selection produces DELETED with its last matching state, and one that enters
it produces ADDED.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from holdfast.api.selectors import FieldSelector, LabelSelector
from holdfast.control.cache.entries import CacheEntry, CacheEventType
from holdfast.control.cache.events import CacheEvent, ChangeRecord, Decode, EventBatch
from holdfast.control.cache.indexes import NAME, NODE, NODE_AT, ON_NODES

Topic = tuple[str, str, str]
"""The key of a list in the ring buffer: resource, field and value.

The field is "" for the whole resource, "namespace" or "spec.nodeName". Watchers can also wait on
"metadata.name", for which the ring keeps no list.
"""

ANY_COMMIT: Topic = ("", "", "")
"""The topic that every commit touches."""


@dataclass(frozen=True, slots=True)
class WatchSelection:
    """The objects that a watch selects. An empty selector matches everything."""

    resource: str
    namespace: str
    """The namespace, or "" for all namespaces."""
    labels: LabelSelector
    fields: FieldSelector

    @property
    def node(self) -> str | None:
        """The node that the selection is restricted to, or None."""
        if self.resource not in ON_NODES:
            return None
        return self.fields.required.get(NODE)

    @property
    def topic(self) -> Topic:
        """The topic that holds every change that can affect the selection."""
        node = self.node
        if node is not None:
            return (self.resource, NODE, node)
        if self.namespace:
            return (self.resource, "namespace", self.namespace)
        return (self.resource, "", "")

    @property
    def name(self) -> str | None:
        """The object name that the selection is restricted to, or None."""
        return self.fields.required.get(NAME)

    @property
    def wake_topic(self) -> Topic:
        """The topic that wakes the watcher. A watch on one name is not woken by other objects."""
        return self.topic if self.name is None else (self.resource, NAME, self.name)

    def matches(self, namespace: str, message: Any) -> bool:
        """Return whether an object is selected.

        `message` is None for internal rows, which match only empty selectors.
        """
        if self.namespace and namespace != self.namespace:
            return False
        if self.labels.empty and self.fields.empty:
            return True
        if message is None:
            return False
        return self.labels.matches(message.metadata.labels) and self.fields.matches(message)


class WatchFilter:
    """Applies a selection to change records, and decodes objects only where it has to.

    Watchers with equal selections share one filter, so a change is evaluated once for all that have
    caught up.

    - `passed` holds the serialized objects that the watcher's asynchronous pre-filter accepted. No
      other object can match. It is None if the watcher has no such filter.
    - `newest` is the latest batch that was built with this filter, as a pair: the revision after
      which it starts, and the batch. Other watchers at the same revision reuse it.
    """

    def __init__(self, selection: WatchSelection, decode: Decode) -> None:
        self.resource = selection.resource
        self.topic = selection.topic
        self.wake_topic = selection.wake_topic
        self.passed: set[bytes] | None = None
        self.newest: tuple[int, EventBatch] | None = None
        self._name = selection.name
        self._selection = selection
        self._decode = decode
        self._node = selection.node
        # Count the terms that remain once the namespace, the name and the node have matched.
        terms = len(selection.fields.terms) - (self._node is not None) - (self._name is not None)
        self._is_unfiltered = selection.labels.empty and terms == 0
        self.is_whole_node = self._is_unfiltered and self._node is not None and self._name is None
        """Whether the node, and perhaps the namespace, is all that the selection requires."""

    def event(self, record: ChangeRecord) -> CacheEvent | None:
        """Return the event that a record produces for the watch, or None."""
        selection = self._selection
        if record.key.resource != selection.resource:
            return None
        if self._name is not None and record.key.name != self._name:
            return None
        if selection.namespace and record.key.namespace != selection.namespace:
            return None
        was_selected = self._selects_state(record, record.old, 0)
        is_selected = self._selects_state(record, record.new, 1)
        if is_selected:
            return record.event(CacheEventType.MODIFIED if was_selected else CacheEventType.ADDED)
        return record.event(CacheEventType.DELETED) if was_selected else None

    def selects(self, entry: CacheEntry) -> bool:
        """Return whether a cached object is selected."""
        if self.passed is not None and entry.data not in self.passed:
            return False
        selection = self._selection
        if selection.namespace and entry.key.namespace != selection.namespace:
            return False
        if selection.labels.empty and selection.fields.empty:
            return True
        if self.is_whole_node and entry.indexed:
            return entry.indexed[NODE_AT] == self._node
        if entry.is_opaque or not selection.labels.matches(entry.labels):
            return False
        return selection.fields.empty or selection.fields.matches(entry.message)

    def _selects_state(self, record: ChangeRecord, data: bytes | None, state_index: int) -> bool:
        """Return whether an object is selected before (index 0) or after (index 1) a change."""
        if data is None or (self.passed is not None and data not in self.passed):
            return False
        node_matches = self._node is None
        if record.nodes and self._node is not None:
            if record.nodes[state_index] != self._node:
                return False
            node_matches = True
        if self._is_unfiltered and node_matches:
            return True
        message = self._decode(record.key.resource, data)
        return self._selection.matches(record.key.namespace, message)
