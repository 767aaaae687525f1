"""Follow a rollout until it ends, and report its progress and what blocks its new pods."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Protocol

from holdfast.api import selectors
from holdfast.api.bulk import object_watch
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.objects import configuration, owners, readiness, release_marks, rollouts
from holdfast.api.rollout import status
from holdfast.api.rollout.status import RolloutStatus

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind
    from holdfast.api.messages import RollingWorkload

STATUS_FUNCTIONS: Mapping[str, Callable[[Any], status.RolloutStatus]] = {
    "daemonsets.apps": status.daemon_set_status,
    "deployments.apps": status.deployment_status,
    "statefulsets.apps": status.stateful_set_status,
}
UNREADY_S = 5.0
"""How long a running container may stay unready before it is reported."""
STALLED_S = 15.0
"""How long a rollout may make no progress before it is reported as stalled."""


class RolloutObserver(Protocol):
    """Receives the events of one rollout."""

    def status_changed(self, status: status.RolloutStatus) -> None:
        """Report the first status and each later one that differs from the last."""

    def pods_rejected(self, message: str) -> None:
        """Report a ReplicaFailure condition, such as an exceeded quota."""

    def pod_blocked(self, pod: str, problem: str) -> None:
        """Report why a new pod is not ready. Each problem is reported for one pod only."""

    async def stalled(self) -> None:
        """Report that the rollout made no progress for STALLED_S, or exceeded its deadline."""


async def watch_rollout(
    client: Client,
    kind: Kind,
    namespace: str,
    name: str,
    observer: RolloutObserver,
    *,
    wait: bool = True,
) -> None:
    """Report a rollout to `observer` until it is complete, or only once if `wait` is false.

    Raises ApiError if the workload does not exist or exceeds its progress deadline.
    """
    evaluate = STATUS_FUNCTIONS[kind.resource]
    workload = await client.get(kind.resource, name, namespace)  # Raises NotFound.
    pods = _NewPods(client, workload, observer)
    pod_watch = asyncio.create_task(pods.run())
    stall_timer: asyncio.Task[None] | None = None
    try:
        last_status_text = last_failure_message = release = ""
        async for _, workload in object_watch.watch_objects(
            client, [BulkKey(kind.resource, namespace, name)]
        ):
            if workload is None:
                raise ApiError(Reason.NOT_FOUND, f'{kind.singular} "{name}" was deleted')
            pods.track_revision(workload)
            release = await _awaited_release(client, workload, release)
            try:
                status = await confirm_configuration(client, workload, evaluate(workload))
            except ApiError as error:
                if error.reason is Reason.TIMEOUT:
                    await observer.stalled()
                raise
            if status.done and (undecided := rollouts.release_condition(workload)):
                text = f'Waiting for {kind.singular} "{name}": {undecided.message}...'
                status = status._replace(text=text, done=False)
            if status.text != last_status_text:
                observer.status_changed(status)
                last_status_text = status.text
                if stall_timer is not None:
                    stall_timer.cancel()
                stall_timer = asyncio.create_task(_report_stall_later(observer))
            failure = readiness.condition(workload.status.conditions, "ReplicaFailure")
            if failure is not None and not status.done and failure.message != last_failure_message:
                last_failure_message = failure.message
                observer.pods_rejected(last_failure_message)
            if status.done or not wait:
                return
    finally:
        for task in filter(None, (pod_watch, stall_timer)):
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError, ApiError):
                await task


async def _awaited_release(client: Client, workload: RollingWorkload, previous: str) -> str:
    """Return the name of the release that decides about a rollout, or "" if there is none.

    Raises ApiError if that one, or the `previous` result, has failed.
    """
    name = workload.metadata.annotations.get(release_marks.RELEASE, "")
    if condition := rollouts.release_condition(workload):
        if condition.reason != rollouts.ReleaseReason.ROLLING_BACK:
            return name
        previous = name
    if previous:
        release = await client.get(release_marks.RELEASES, previous, workload.metadata.namespace)
        if release.status.phase in ("RollingBack", "Failed"):
            message = f"release {release.status.number} has failed: {release.status.message}"
            raise ApiError(Reason.TIMEOUT, message)
    # A canary step has a condition of its own.
    return previous if rollouts.true_condition(workload, rollouts.ANALYSIS) else ""


async def _report_stall_later(observer: RolloutObserver) -> None:
    await asyncio.sleep(STALLED_S)
    await observer.stalled()


class _NewPods:
    """Watches the pods of a workload's newest revision for problems.

    Each problem is reported once, with the first pod that has it, so a bad image in a thousand
    pods produces one report.
    """

    def __init__(self, client: Client, workload: Any, observer: RolloutObserver) -> None:
        self._revision = status.revision_of(workload)
        self._workload = workload
        self._client = client
        self._observer = observer
        self._namespace = workload.metadata.namespace
        self._labels = str(selectors.from_message(workload.spec.selector))
        self._revisions: dict[str, int] = {}  # Revision numbers by ReplicaSet name.
        self._reported: set[str] = set()
        self._timers: dict[str, asyncio.TimerHandle] = {}  # For running pods that are not ready.

    def track_revision(self, workload: Any) -> None:
        """Update the number of the revision being rolled out from the workload's latest state."""
        self._revision = status.revision_of(workload)

    async def run(self) -> None:
        """Report the problems of pods as they appear, until cancelled."""
        stream = self._client.watch("pods", self._namespace, labels=self._labels)
        try:
            async for batch in stream:
                for event in batch:
                    if event.object is not None:
                        await self._check(event.object, exists=event.type != "DELETED")
        finally:
            for timer in self._timers.values():
                timer.cancel()

    async def _check(self, pod: Any, *, exists: bool) -> None:
        name = pod.metadata.name
        timer = self._timers.pop(name, None)
        if timer is not None:
            timer.cancel()
        problem, unready = status.pod_problem(pod), status.readiness_problem(pod)
        if not exists or not (problem or unready) or not await self._is_new(pod):
            return
        if problem:
            self._report(name, problem)
        else:
            loop = asyncio.get_running_loop()
            self._timers[name] = loop.call_later(UNREADY_S, self._report, name, unready)

    def _report(self, name: str, problem: str) -> None:
        if problem not in self._reported:
            self._reported.add(problem)
            self._observer.pod_blocked(name, problem)

    async def _is_new(self, pod: Any) -> bool:
        """Return whether the pod belongs to the revision that is being rolled out."""
        owner = owners.controller_of(pod.metadata)
        if owner is None or pod.metadata.HasField("deletionTimestamp"):
            return False
        if owner.kind != "ReplicaSet":
            listing = await self._client.list("controllerrevisions.apps", self._namespace)
            revisions = status.controller_revisions(self._workload, listing.objects)
            newest = revisions[-1][1] if revisions else None
            return newest is not None and _revision_hash(pod) in (
                _revision_hash(newest),
                newest.metadata.name,
            )
        if self._revisions.get(owner.name, -1) < self._revision:
            try:
                replica_set = await self._client.get(
                    "replicasets.apps", owner.name, self._namespace
                )
            except ApiError:
                return False  # The ReplicaSet was deleted with its pods.
            self._revisions[owner.name] = status.revision_of(replica_set)
        return self._revisions[owner.name] >= self._revision


def _revision_hash(message: Any) -> str:
    return str(message.metadata.labels.get("controller-revision-hash", ""))


async def confirm_configuration(
    client: Client, workload: Any, status: RolloutStatus
) -> RolloutStatus:
    """Return `status`, unless it reports success although a ConfigMap or Secret has changed since.

    The workload is about to be updated in that case. Objects that the caller may not read count as
    unchanged. Raises ApiError if the change cannot be rolled out.
    """
    if not status.done:
        return status

    async def fetch(resource: str, name: str) -> Any:
        with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN):
            return await client.get(resource, name, workload.metadata.namespace)
        return None

    keys = configuration.compared_objects(workload)
    objects = dict(zip(keys, await asyncio.gather(*(fetch(*key) for key in keys)), strict=True))
    outdated = configuration.outdated_sources(workload, lambda *key: objects.get(key))
    if not outdated:
        return status
    if error := configuration.record_of(workload).error:
        raise ApiError(Reason.FORBIDDEN, error)
    return RolloutStatus(f"Waiting for the change of {outdated[0]} to be rolled out...", False)
