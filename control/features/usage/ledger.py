"""What a control node remembers for the usage history: deleted pods, and request counts.

Every control node records the deletions that its cache sees, so a new leader knows them too. A node
is asked only about pods that the control plane saw bound to it, and so cannot add usage to a
workload that never ran there.
"""

from __future__ import annotations

import itertools
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.features.usage.rings import DAY_S
from holdfast.api.objects import owners
from holdfast.control.features.usage.request_history import GatewayRequestHistory
from holdfast.control.manager import Component
from holdfast.system.files.history_file import HistoryFile

if TYPE_CHECKING:
    from holdfast.api.core.v1 import core_pb2 as core
    from holdfast.control.cache import Cache, CacheUpdate

DELETED_PODS_MAX = 10_000


class PodPlacement(NamedTuple):
    """Where a pod runs or ran, and what it belongs to."""

    uid: str
    namespace: str
    name: str
    node: str
    controller: str
    """Such as "ReplicaSet/web-5d9c", or "" if it has none."""
    labels: Mapping[str, str]
    deleted_at: float = 0.0
    """In Unix seconds, or 0.0 while it exists."""
    deleted_revision: int = 0

    @property
    def workload(self) -> str:
        """The Deployment or CronJob behind the controller, or else the controller."""
        return owners.workload_of(self.controller, self.labels)


def placement_of(pod: core.Pod) -> PodPlacement | None:
    """Return a pod's placement, which shares the pod's labels, or None if it never started."""
    if not (pod.spec.nodeName and pod.status.HasField("startTime")):
        return None
    meta = pod.metadata
    owner = owners.controller_of(meta)
    controller = f"{owner.kind}/{owner.name}" if owner else ""
    return PodPlacement(
        meta.uid, meta.namespace, meta.name, pod.spec.nodeName, controller, meta.labels
    )


class UsageLedger:
    """The deleted pods and the requests of the last day. `clock` returns Unix seconds."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self.requests = GatewayRequestHistory()
        self.deleted_pods: deque[PodPlacement] = deque(maxlen=DELETED_PODS_MAX)
        """In the order of their deletion."""
        self._clock = clock

    def component(self, cache: Cache, directory: Path) -> Component:
        """Return the component that records deletions and keeps the ledger in `directory`."""
        file = HistoryFile(directory, self)

        async def start() -> Callable[[], None]:
            await file.load()
            return cache.subscribe("pods", self._on_pods)

        return Component("usage-history", start=start, run=lambda _: file.save_periodically())

    def dump(self) -> Iterable[Any]:
        """Return the ledger as records for a `HistoryFile`."""
        return itertools.chain(self.requests.dump(self._clock()), list(self.deleted_pods))

    def load(self, record: Any) -> None:
        """Restore one record of `dump`."""
        if isinstance(record, list):
            self.deleted_pods.append(PodPlacement(*record))
        else:
            self.requests.load(record)

    def _on_pods(self, updates: Sequence[CacheUpdate]) -> None:
        deleted = self.deleted_pods
        for update in updates:
            if update.new is None and update.old and (pod := placement_of(update.old.message)):
                now = self._clock()
                # The labels are copied, because a part of a message keeps all of it in memory.
                pod = pod._replace(labels=dict(pod.labels))
                deleted.append(pod._replace(deleted_at=now, deleted_revision=update.revision))
                if deleted[0].deleted_at < now - DAY_S:
                    deleted.popleft()
