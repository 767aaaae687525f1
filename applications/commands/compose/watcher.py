"""Carry changed files into a project's services, for `compose watch` and `compose up --watch`.

One loop does everything in Compose's order: it rebuilds, copies, restarts and runs commands. It
wakes for changed files and for changed pods. A failure is reported, and the watch goes on.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from holdfast.api.bulk.object_watch import TRANSIENT_REASONS
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.operations.rules import CONTINUE
from holdfast.api.operations.v1.operations_pb2 import OperationSpec
from holdfast.api.rpc.v1.sessions_pb2 import ExecOverrides
from holdfast.applications.commands.compose import (
    container_files,
    file_events,
    launch,
    pod_operations,
    service_lifecycle,
    service_selection,
    snapshots,
    watch_rules,
)
from holdfast.applications.commands.compose.sync_ledger import SyncLedger, SyncStep
from holdfast.applications.commands.compose.watch_rules import WatchAction, WatchHook, WatchRule
from holdfast.applications.commands.images import builds
from holdfast.applications.commands.projects import project_lookup
from holdfast.applications.compose import processes
from holdfast.applications.compose.errors import invalid
from holdfast.applications.model.reports import DockerState
from holdfast.applications.operations import client as applications
from holdfast.applications.operations import services as deployed_services
from holdfast.applications.operations.containers import ProjectContainer
from holdfast.cli import session
from holdfast.cli.commands.exec import run_in_pod
from holdfast.cli.features.images import builders
from holdfast.system.process.concurrency import in_background
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.container_files import FileMirror
    from holdfast.applications.commands.compose.up_flags import UpRequest
    from holdfast.applications.operations.client import ApplicationClient

READY_S = 20
"""How long later changes wait for a restarted container to be ready, beyond its grace period."""
RETRY_S = 1.0
_PARALLELISM = 100
_RESTARTING = (WatchAction.RESTART, WatchAction.SYNC_RESTART)


@contextlib.asynccontextmanager
async def watching(
    cluster: ApplicationClient, request: UpRequest, *, prunes: bool = True
) -> AsyncIterator[ProjectWatcher]:
    """Collect changes from now on, so that no edit during the first build is missed.

    `request` is the one that starts the services. Raises ApiError.
    """
    rules = watch_rules.rules_of(request.project, request.selected, session.warn)
    await _check_not_deployed(cluster)
    with file_events.watching(rules) as changes:
        yield ProjectWatcher(cluster, request, rules, changes, prunes=prunes)


class ProjectWatcher:
    """The watch of one project. Get one from `watching`."""

    def __init__(
        self,
        cluster: ApplicationClient,
        request: UpRequest,
        rules: Sequence[WatchRule],
        changes: file_events.FileEvents,
        *,
        prunes: bool,
    ) -> None:
        self._cluster, self._request, self._project = cluster, request, request.project
        self._rules, self._changes, self._prunes = rules, changes, prunes
        self._wake = changes.wake
        self._ledgers = defaultdict[str, SyncLedger](SyncLedger)
        self._mirrors: dict[str, FileMirror] = {}  # by the ID of a container

    async def run(self) -> None:
        """Act on changes until cancelled. Raises ApiError if the files cannot be watched."""
        await self._start_over({rule.service for rule in self._rules})
        await self._sync_all(())
        click.echo("Watch enabled")
        try:
            async with in_background(self._follow_pods()):
                while True:
                    await self._wake.wait()
                    self._wake.clear()
                    await self._handle(await self._changes.take())
        finally:
            click.echo("Watch disabled")

    async def _follow_pods(self) -> None:
        while True:
            with contextlib.suppress(ApiError):
                async for _ in deployed_services.follow_pods(self._cluster):
                    self._wake.set()
            await asyncio.sleep(RETRY_S)

    async def _start_over(self, services: Collection[str]) -> None:
        """Forget the changes of some services, whose images have them."""
        for name in services:
            self._ledgers[name] = SyncLedger()
        for rule in (r for r in self._rules if r.initial_sync and r.service in services):
            found = await asyncio.to_thread(_existing_files, rule)
            self._ledgers[rule.service].record(found, is_initial=True)

    async def _handle(self, batch: Sequence[tuple[WatchRule, str]]) -> None:
        rules = {rule for rule, _ in batch}
        if rebuilt := sorted({r.service for r in rules if r.action is WatchAction.REBUILD}):
            with _reporting("rebuild", rebuilt):
                await self._rebuild(rebuilt)
        for name in sorted({rule.service for rule in rules if rule.action.syncs}):
            own = [(r, path) for r, path in batch if r.service == name and r.action.syncs]
            click.echo(f'Syncing service "{name}" after {len(own)} changes were detected')
            self._ledgers[name].record(own)
        restarted = {rule.service for rule in rules if rule.action in _RESTARTING}
        await self._sync_all(restarted)
        followers = [
            name
            for name, service in self._project.services.items()
            if any(service.get("depends_on", {}).get(o, {}).get("restart") for o in restarted)
        ]
        if followers:
            await self._sync_all({*followers} - restarted, starts=False)

    async def _current(self) -> ApplicationClient:
        """Return the client with the project's latest release."""
        cluster = self._cluster
        found = await applications.locate(cluster.client, cluster.namespace, cluster.layout)
        await _check_not_deployed(found)
        return replace(cluster, stored=found.stored)

    async def _rebuild(self, services: Sequence[str]) -> None:
        click.echo(f"Rebuilding service(s) {_listed(services)} after changes were detected...")
        cluster, project = await self._current(), self._project
        program = builds.find_builder(self._request.building.builder, services)
        scale = {k: v for k, v in self._request.options.scale.items() if k in services}
        tags = [processes.image_name(project, name) for name in services if self._prunes]
        async with builders.pruning(program, tags):
            await launch.create_and_start(
                cluster,
                project,
                services,
                replace(self._request.building, rebuilt=services),
                launch.UpOptions(launch.START_S_MIN, recreated=services, scale=scale),
            )
        await self._start_over(services)
        click.echo(f"service(s) {_listed(services)} successfully built")

    async def _sync_all(self, restarted: Collection[str], *, starts: bool = True) -> None:
        """Bring all containers up to date, and restart some services in any case."""
        names = sorted({*restarted, *(name for name, ledger in self._ledgers.items() if ledger)})
        if not names:
            return
        with _reporting("sync", names):
            found = await self._containers()
            ids = set(map(_id_of, found))
            self._mirrors = {key: each for key, each in self._mirrors.items() if key in ids}
            for name in names:
                own, ledger = [each for each in found if each.service == name], self._ledgers[name]
                ledger.keep_only([*map(_pod_of, own)])
                running = [each for each in own if each.state is DockerState.RUNNING]
                crashing = [_pod_of(each) for each in own if each.state is DockerState.RESTARTING]
                is_exited = name in restarted and starts and not running
                with _reporting("sync", [name]):
                    if ledger.take_replacement(crashing) or is_exited:
                        await self._replace_pods(name)
                    else:
                        await self._sync(name, running, restarts=name in restarted)

    async def _containers(self) -> list[ProjectContainer]:
        """Return the replicas that have started, and whose pods stay."""
        return [
            each
            for each in (await snapshots.read(self._cluster)).containers
            if each.number and _id_of(each)
            if each.pod and not each.pod.metadata.HasField("deletionTimestamp")
        ]

    async def _sync(
        self, name: str, running: Sequence[ProjectContainer], *, restarts: bool
    ) -> None:
        ledger = self._ledgers[name]
        steps = [(each, ledger.step_for(_pod_of(each))) for each in running]
        for container, step in steps:
            await self._copy(container, step)
        for container in running:
            ledger.mark_synced(_pod_of(container))
        if leaving := [each for each, step in steps if restarts or step.restarts]:
            with _reporting("restart", [name]):
                await self._restart(name, leaving)
        for container, step in steps:
            for hook in step.hooks:
                await self._execute(container, hook)

    async def _copy(self, container: ProjectContainer, step: SyncStep) -> None:
        """Raise only an error after which another try makes sense."""
        if not step.files:
            return
        key = _id_of(container)
        try:
            if key not in self._mirrors:
                self._mirrors[key] = await container_files.open_mirror(self._cluster, container)
            await self._mirrors[key].update(step.files)
        except ApiError as error:
            await asyncio.sleep(RETRY_S)  # If the container has exited, its status shows that now.
            running = (c for c in await self._containers() if c.state is DockerState.RUNNING)
            if error.reason in TRANSIENT_REASONS or key not in map(_id_of, running):
                self._wake.set()
                raise
            session.warn(printable(f"cannot sync {container.name}: {error.message}"))

    async def _restart(self, name: str, leaving: Sequence[ProjectContainer]) -> None:
        grace_s = service_selection.pod_of(leaving[0]).spec.terminationGracePeriodSeconds
        action = OperationSpec(
            restart=True,
            keepFiles=True,
            parallelism=_PARALLELISM,
            failurePolicy=CONTINUE,
            timeoutSeconds=grace_s + READY_S,
        )
        if cause := await pod_operations.perform(self._cluster, leaving, action):
            raise ApiError(Reason.NOT_READY, cause)
        click.echo(f"service(s) {_listed([name])} restarted")

    async def _replace_pods(self, name: str) -> None:
        """Give a service that has exited new pods, without the file that may have crashed it."""
        if (selection := await service_selection.select(await self._current(), [name])).chosen:
            await service_lifecycle.restart(selection, None, no_deps=True, discards_files=True)

    async def _execute(self, container: ProjectContainer, hook: WatchHook) -> None:
        wanted = ExecOverrides(user=hook.user, env=hook.environment, working_dir=hook.working_dir)
        code = await run_in_pod(
            self._cluster.client,
            service_selection.pod_of(container),
            hook.command,
            {"container": container.spec.name, "stdin": False, "tty": False, "quiet": True},
            wanted if wanted.ByteSize() else None,
        )
        if code:
            session.warn(f"the command of sync+exec exited with code {code} in {container.name}")


async def _check_not_deployed(cluster: ApplicationClient) -> None:
    if await project_lookup.is_deployed(cluster):
        reason = "it was deployed, and a watch would give it every edit: name another one with -p"
        raise invalid(cluster.name, reason)


@contextlib.contextmanager
def _reporting(verb: str, services: Iterable[str]) -> Iterator[None]:
    try:
        yield
    except (ApiError, click.ClickException) as error:
        session.warn(printable(f"cannot {verb} {', '.join(services)}: {error.message}"))
    except click.exceptions.Exit:  # The release has said why.
        session.warn(f"cannot {verb} {', '.join(services)}")


def _existing_files(rule: WatchRule) -> list[tuple[WatchRule, str]]:
    """Return the files that a rule covers now. A missing path must not be taken for a deletion."""
    return file_events.covered([rule], filter(os.path.lexists, [rule.path]))


def _id_of(container: ProjectContainer) -> str:
    return container.status.containerID if container.status else ""


def _pod_of(container: ProjectContainer) -> str:
    return container.pod.metadata.uid if container.pod else ""


def _listed(services: Sequence[str]) -> str:
    """Return names as Compose prints them."""
    return json.dumps(services, separators=(" ", ""))
