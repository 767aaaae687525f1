"""Stop or delete an application's objects, but its data only if asked (I14).

`compose down`, `app remove`, Ctrl-C of `compose up` and the dashboard all use this. Unfinished
releases go first, because they would create the objects again. After an interruption, another call
continues. Every function raises ApiError.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Callable, Collection, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple, Protocol

import orjson

from holdfast.api.bulk import claim_users
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.gateway.gateway import ISSUER_ANNOTATION
from holdfast.api.features.images import images
from holdfast.api.objects import readiness, run_states
from holdfast.api.values import names as name_rules
from holdfast.applications.model import inventory, names, objects, records, stops
from holdfast.applications.model.inventory import ApplicationObject
from holdfast.applications.model.kinds import APPLICATIONS, RELEASES
from holdfast.applications.model.names import CLAIM, ObjectName
from holdfast.applications.model.service_workloads import has_ended
from holdfast.applications.operations.client import ApplicationClient, follow_list
from holdfast.system.process import concurrency

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import Pod
    from holdfast.api.meta.v1.meta_pb2 import ObjectMeta
    from holdfast.applications.model.merge import Tree

STOP_MARGIN_S = 60.0
"""How long to wait for pods to stop, in addition to their grace period."""
DELETIONS_MAX = 32
"""The most objects without pods that are deleted at once."""


class RemovalProgress(Protocol):
    """Where a removal reports."""

    def stopping(self, workloads: Sequence[ApplicationObject]) -> None:
        """Say whose pods it is waiting for."""

    def done(self, kind: str, name: str, verb: str) -> None:
        """Say that an object, or an "Image", was "deleted" or "stopped"."""


class RemovalScope(NamedTuple):
    """What to remove."""

    services: Collection[str] | None = None
    """The label values of a project's services. None stands for all objects."""
    with_data: bool = False
    """Whether claims and variables go too. A claim that something else mounts always stays, and
    while any claim does, so do the variables, without which its data may be unreadable."""
    is_partial: bool = False
    """Whether a named volume goes only with a service that mounts it."""
    spared: Collection[ObjectName] = ()
    is_final: bool = False
    """Whether the certificates, the images and the earlier releases go too."""
    grace_s: int | None = None
    """How long the pods of `run` may take to stop, instead of their own grace period."""


class RemovalPlan(NamedTuple):
    """What a removal deletes, and what it keeps."""

    doomed: Sequence[ApplicationObject]
    staying: Sequence[ApplicationObject]
    unstopped: Sequence[str] = ()
    """After `remove`, the workloads whose pods have not stopped in time."""

    @property
    def kept_claims(self) -> list[str]:
        """The names of the claims that stay."""
        return sorted(item.name for item in self.staying if item.kind == CLAIM)

    @property
    def kept_services(self) -> list[str]:
        """The label values of the services whose workloads stay."""
        return sorted({item.service for item in self.staying if item.is_workload})


async def plan(application: ApplicationClient, scope: RemovalScope) -> RemovalPlan:
    """Return what `remove` would do."""
    live = inventory.listed(await application.objects())
    kept = {*scope.spared, *(await _lent_claims(application, live) if scope.with_data else ())}
    services = {item.service for item in live} if scope.services is None else scope.services
    doomed = inventory.removable(
        live, services, kept=kept, volumes=scope.with_data, whole_project=not scope.is_partial
    )
    return RemovalPlan(doomed, [item for item in live if item not in doomed])


async def remove(
    application: ApplicationClient, scope: RemovalScope, progress: RemovalProgress | None = None
) -> RemovalPlan:
    """Delete objects, each workload after those that depend on it have stopped."""
    await application.check_changeable()
    remover = _Remover(application, progress)
    is_releasing = not all(map(records.is_finished, await application.releases()))
    result = await plan(application, scope)
    if not result.kept_services:
        await remover.end_releases()
        if is_releasing:  # They may have written more meanwhile.
            result = await plan(application, scope)
    # Requests stop first. Claims are in use until the pods stop, and need the variables.
    others = [item for item in result.doomed if not item.is_workload]
    await remover.delete_and_report([item for item in others if item.kind == "Ingress"])
    for group in inventory.stop_order(result.doomed):
        await asyncio.gather(*map(remover.delete, group))
        await remover.wait_for_stop(group, "deleted")
    if not result.kept_services:
        await remover.delete_one_off_pods(result.doomed, scope.grace_s)
    await remover.delete_and_report([item for item in others if item.kind == CLAIM])
    await remover.delete_and_report([i for i in others if i.kind not in ("Ingress", CLAIM)])
    stays = result.kept_services or remover.unstopped or any(i.holds_data for i in result.staying)
    if (scope.with_data or scope.is_final) and not stays:
        await remover.forget(with_policy=scope.with_data)
    await remover.wait_for_removal(result.doomed)
    if scope.is_final and not result.kept_services:
        await remover.delete_artifacts(result.doomed)
    return result._replace(unstopped=remover.unstopped)


async def stop(
    application: ApplicationClient,
    services: Collection[str],
    progress: RemovalProgress | None = None,
    *,
    in_order: bool = True,
) -> list[str]:
    """Stop the Deployments and the running Jobs of some services, and delete their CronJobs.

    With `in_order`, each stops before those that it depends on, and the result has the workloads
    whose pods have not stopped in time.
    """
    remover, client = _Remover(application, progress), application.client
    await remover.end_releases()
    layout = run_states.workload_layout((await client.status()).format)
    live = inventory.listed(await application.objects(names.WORKLOADS))
    for group in inventory.stop_order([item for item in live if item.service in services]):
        for item in group:
            if item.kind == "CronJob":
                await remover.delete(item)
            elif item.kind == "Deployment" or not has_ended(item.message):
                resource = records.resource_of(item.kind)
                patch = orjson.dumps(_stop_patch(item, layout))
                with tolerating(Reason.NOT_FOUND):
                    await client.patch(resource, item.name, application.namespace, "merge", patch)
        if in_order:
            await remover.wait_for_stop(group, "stopped")
    return remover.unstopped


def _stop_patch(workload: ApplicationObject, layout: run_states.StateLayout) -> Tree:
    """Return the patch that ends a workload's pods and keeps them, until the next release."""
    tree = objects.tree_of(workload.message)
    if workload.kind == "Job":
        return stops.patch_of(stops.stopped(tree, 1, layout))
    kept = stops.after(tree, run_states.RunEvent.KEEP_PODS, layout)
    return stops.patch_of(objects.scaled(kept, 0))


async def anonymous_volumes(
    application: ApplicationClient, services: Collection[str]
) -> list[ApplicationObject]:
    """Return the claims that belong to some services alone, given by their label values."""
    claims = inventory.listed(await application.objects((CLAIM,)))
    lent = await _lent_claims(application, claims)
    return [item for item in claims if item.service in services and (CLAIM, item.name) not in lent]


async def discard_volumes(
    application: ApplicationClient, claims: Sequence[ApplicationObject], progress: RemovalProgress
) -> None:
    """Delete anonymous volumes and the workloads of their services, for a release to make anew."""
    remover, services = _Remover(application, progress), {item.service for item in claims}
    live = inventory.listed(await application.objects(names.WORKLOADS))
    for group in inventory.stop_order([item for item in live if item.service in services]):
        await asyncio.gather(*map(remover.delete, group))
        await remover.wait_for_stop(group, "deleted")
    await remover.wait_for_removal([item for item in live if item.service in services])
    if remover.unstopped:
        raise ApiError(Reason.CONFLICT, describe_unstopped(remover.unstopped))
    await remover.delete_and_report(claims)
    for item in claims:
        await wait_until_gone(application, records.resource_of(CLAIM), item.name)


async def wait_until_gone(application: ApplicationClient, resource: str, name: str) -> None:
    """Wait for a limited time until the finalizers of a deleted object have let it go."""
    fields = f"metadata.name={name}"
    found = follow_list(application.client, resource, application.namespace, fields=fields)
    with contextlib.suppress(TimeoutError):
        async with concurrency.timeout(STOP_MARGIN_S), contextlib.aclosing(found):
            async for remaining in found:
                if not remaining:
                    break


def describe_unstopped(unstopped: Sequence[str]) -> str:
    """Return the warning about the workloads whose pods have not stopped in time."""
    return f"pods of {', '.join(unstopped)} have not stopped; is their node down?"


class _Remover:
    """The steps of one removal."""

    def __init__(self, application: ApplicationClient, progress: RemovalProgress | None) -> None:
        self._application, self._progress = application, progress
        self._layout = application.layout
        self._client, self._namespace = application.client, application.namespace
        self.unstopped: list[str] = []

    async def end_releases(self) -> None:
        """Delete the unfinished releases, and the Jobs of all release commands."""
        releases = await self._application.releases()
        # Those that wait go first, so that none of them begins in the place of a deleted one.
        for release in sorted(releases, key=lambda each: each.status.number):
            if not records.is_finished(release):
                await self._delete(RELEASES, release.metadata)
        uids = {release.metadata.uid for release in releases}
        for job in (await self._client.list("jobs.batch", self._namespace)).objects:
            if any(owner.uid in uids for owner in job.metadata.ownerReferences):
                await self._delete("jobs.batch", job.metadata)

    async def delete(self, item: ApplicationObject) -> None:
        """Delete an object, unless it has been replaced by another of its name."""
        await self._delete(records.resource_of(item.kind), item.message.metadata)

    async def delete_and_report(self, items: Sequence[ApplicationObject]) -> None:
        """Delete objects that have no pods to wait for."""
        for start in range(0, len(items), DELETIONS_MAX):
            await asyncio.gather(*map(self.delete, batch := items[start : start + DELETIONS_MAX]))
            for item in batch:
                self._report(item.kind, item.name)

    async def wait_for_stop(self, group: Sequence[ApplicationObject], verb: str) -> None:
        """Wait until no container of some workloads runs, and report them with `verb`."""
        subjects = sorted({item.service or item.name for item in group})
        grace_s = max(item.template.spec.terminationGracePeriodSeconds for item in group)
        if self._progress is not None:
            self._progress.stopping(group)

        def is_awaited(pod: Pod) -> bool:
            return self._is_replica(pod, subjects) and not readiness.pod_finished(pod)

        if not await self._wait_for_none(is_awaited, grace_s):
            self.unstopped += subjects
        for item in group:
            self._report(item.kind, item.name, verb)

    async def wait_for_removal(self, deleted: Sequence[ApplicationObject]) -> None:
        """Wait until the nodes have cleaned up after the workloads that have stopped."""
        subjects = {item.service or item.name for item in deleted if item.is_workload}
        subjects -= {*self.unstopped}
        if subjects and not await self._wait_for_none(lambda p: self._is_replica(p, subjects), 0):
            self.unstopped += sorted(subjects)

    def _is_replica(self, pod: Pod, subjects: Collection[str]) -> bool:
        return bool(pod.metadata.ownerReferences) and self._subject_of(pod.metadata) in subjects

    async def delete_one_off_pods(
        self, doomed: Sequence[ApplicationObject], grace_s: int | None
    ) -> None:
        """Delete the pods that `run` has left, which keep claims and images in use."""
        workloads, found = {item.name for item in doomed if item.is_workload}, {}
        for pod in (await self._client.list("pods", self._namespace)).objects:
            subject, metadata = self._subject_of(pod.metadata), pod.metadata
            if subject is None or not (subject in workloads or self._layout.pod_labels):
                continue
            if metadata.ownerReferences and readiness.pod_finished(pod):  # It goes with its owner.
                continue
            with tolerating(Reason.NOT_FOUND):
                await self._client.delete(
                    "pods",
                    metadata.name,
                    self._namespace,
                    uid=metadata.uid,
                    # With 0, the pod would vanish while it still runs.
                    grace_period_s=None if grace_s is None else max(1, grace_s),
                )
            if subject not in self.unstopped:
                found[metadata.name] = pod.spec.terminationGracePeriodSeconds
        longest_s = max(found.values(), default=0)
        if found and await self._wait_for_none(lambda pod: pod.metadata.name in found, longest_s):
            for name in found:
                self._report("Pod", name)

    async def forget(self, *, with_policy: bool) -> None:
        """Delete what stays as long as the data does: the Application, and a copy's policy."""
        application = self._application
        await self._client.delete_collection(
            RELEASES, self._namespace, fields=application.release_selector
        )
        with tolerating(Reason.NOT_FOUND):
            await self._client.delete(APPLICATIONS, application.object_name, self._namespace)
        # Its finalizer would remove what a deploy creates before it is gone.
        await wait_until_gone(application, APPLICATIONS, application.object_name)
        if with_policy:
            with tolerating(Reason.NOT_FOUND):
                policy, resource = names.egress_policy(application.name), "NetworkPolicy"
                await self._client.delete(records.resource_of(resource), policy, self._namespace)

    async def delete_artifacts(self, doomed: Sequence[ApplicationObject]) -> None:
        """Delete the certificates, the earlier releases and the builds.

        The newest release stays with the data, because its record says what a later deploy must
        mount and keep. The API server refuses to delete an image that something else uses.
        """
        for name in _certificates(doomed):
            with tolerating(Reason.NOT_FOUND):
                await self._client.delete("secrets", name, self._namespace)
                self._report("Secret", name)
        releases = await self._application.releases()
        history = records.history(releases)
        for release in releases:
            if release not in (*history[-1:], records.in_effect(history)):
                await self._delete(RELEASES, release.metadata)
        if not (repositories := {*_repositories(self._application, doomed)}):
            return
        for stored in (await self._client.list(images.RESOURCE, self._namespace)).objects:
            repository, _, tag = stored.spec.image.rpartition(":")
            if repository in repositories and re.fullmatch("[0-9a-f]{12}", tag):
                with tolerating(Reason.NOT_FOUND, Reason.FORBIDDEN, Reason.CONFLICT):
                    name = stored.metadata.name
                    await self._client.delete(images.RESOURCE, name, self._namespace)
                    self._report("Image", stored.spec.image)

    def _subject_of(self, pod: ObjectMeta) -> str | None:
        """Return the service label of a pod, or None if it cannot be the application's."""
        if self._layout.pod_labels:
            may_be_own = self._application.is_named_by(pod)
        else:
            may_be_own = names.PROCESS_ANNOTATION in pod.annotations
        return pod.labels.get(self._layout.service_label, "") if may_be_own else None

    async def _wait_for_none(self, is_awaited: Callable[[Pod], bool], grace_s: float) -> bool:
        selector = self._layout.pod_selector
        listings = follow_list(self._client, "pods", self._namespace, labels=selector)
        with contextlib.suppress(TimeoutError):
            started_at = asyncio.get_running_loop().time()
            async with (
                concurrency.timeout(grace_s + STOP_MARGIN_S) as limit,
                contextlib.aclosing(listings),
            ):
                async for pods in listings:
                    if not (awaited := [*filter(is_awaited, pods)]):
                        return True
                    # With --timeout, a pod may have more time than its template gives it.
                    allowed = (pod.metadata.deletionGracePeriodSeconds for pod in awaited)
                    limit.reschedule(started_at + max(grace_s, *allowed) + STOP_MARGIN_S)
        return False

    async def _delete(self, resource: str, metadata: ObjectMeta) -> None:
        with tolerating(Reason.NOT_FOUND):
            await self._client.delete(resource, metadata.name, self._namespace, uid=metadata.uid)

    def _report(self, kind: str, name: str, verb: str = "deleted") -> None:
        if self._progress is not None:
            self._progress.done(kind, name, verb)


async def _lent_claims(
    application: ApplicationClient, live: Sequence[ApplicationObject]
) -> set[ObjectName]:
    """Return the claims that something outside the application mounts."""
    layout = application.layout
    # Pods that have no label in common are known only by the name of their workload.
    own = {application.name, *(item.name for item in live if item.is_workload)}
    return {
        (CLAIM, claim)
        for user in await claim_users.find(application.client, application.namespace)
        if not any(map(application.is_named_by, (user.metadata, user.pod_metadata)))
        if layout.pod_labels or user.pod_metadata.labels.get(layout.service_label) not in own
        for claim in user.claims
    }


def _certificates(doomed: Sequence[ApplicationObject]) -> Iterator[str]:
    """Yield the Secrets that an issuer has filled for the application's own Ingresses."""
    for item in doomed:
        secret, message = f"{item.name}-tls", item.message
        is_issued = item.kind == "Ingress" and ISSUER_ANNOTATION in message.metadata.annotations
        if is_issued and any(entry.secretName == secret for entry in message.spec.tls):
            yield secret


def _repositories(
    application: ApplicationClient, doomed: Sequence[ApplicationObject]
) -> Iterator[str]:
    """Yield the repositories into which `deploy` and `compose up` build for the application."""
    if repository := application.layout.repository:
        yield repository
        return
    for spec in (item.template.spec for item in doomed if item.is_workload):
        for container in (*spec.initContainers, *spec.containers):
            if container.image.startswith(names.PUSHED_IMAGE_PREFIX):
                yield name_rules.image_repository(container.image)
