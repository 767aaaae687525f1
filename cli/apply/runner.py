"""Runs one apply: check, write, wait, and then prune or take the change back.

Pruning comes last, because a deletion cannot be taken back. Results go to standard output, and
progress and errors to standard error.
"""

from __future__ import annotations

import asyncio
import contextlib
import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from holdfast.api import kinds
from holdfast.api.bulk import batching, lookups, object_watch, pending_references
from holdfast.api.bulk.batching import CRD_RESOURCE, BulkKey
from holdfast.api.client.events import Write, WriteVerb
from holdfast.api.errors import ApiError, Reason
from holdfast.cli.apply import applyset, waiting, writes
from holdfast.cli.apply.options import ApplyOptions
from holdfast.cli.apply.waiting import AwaitedObject
from holdfast.cli.apply.writes import AppliedChange
from holdfast.cli.failures import ErrorCollector, print_error
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import printer, write_results
from holdfast.cli.progress import StatusLine

if TYPE_CHECKING:
    from holdfast.api.client import Client

_UNKNOWN_OUTCOMES = (Reason.UNAVAILABLE, Reason.TIMEOUT, Reason.UNKNOWN_OUTCOME)
_SIGNALS = (signal.SIGINT, signal.SIGTERM)


async def run_apply(
    client: Client,
    objects: Sequence[ObjectManifest],
    options: ApplyOptions,
    failures: ErrorCollector,
) -> None:
    """Apply the manifests and print the results. Errors are printed and counted in `failures`.

    Raises ApiError if the apply cannot go on, and click.Abort after an atomic apply was interrupted
    and taken back.
    """
    pending_references.correct_warnings(client, objects)
    if options.applyset is not None:
        objects = applyset.as_members(options.applyset, objects)
    await _ApplyRun(client, objects, options, failures).run()


class _ApplyRun:
    """The state of one apply."""

    def __init__(
        self,
        client: Client,
        objects: Sequence[ObjectManifest],
        options: ApplyOptions,
        failures: ErrorCollector,
    ) -> None:
        self._client = client
        self._objects = objects
        self._options = replace(options, atomic=options.atomic and options.waits)
        self._failures = failures
        self._existing: lookups.ObjectsByKey = {}
        self._changes: list[AppliedChange] = []
        self._uncertain: list[ObjectManifest] = []  # Their writes got no response.
        self._parent: AppliedChange | None = None  # The write to the ApplySet's parent.
        self._interrupted = False
        self._wait: asyncio.Task[bool] | None = None

    async def run(self) -> None:
        options, failures = self._options, self._failures
        await self._prepare()
        if options.atomic:
            await self._apply_atomically()
        else:
            await self._write()
            if options.waits and not failures.count:
                await self._wait_until_ready()
        if options.output is not None and not (options.atomic and failures.count):
            await self._print_objects(options.output)
        if not options.prune:
            return
        if failures.count and (options.waits or options.applyset):
            print_error("nothing is pruned, because the apply did not succeed")
        elif options.applyset is not None:
            await self._prune(options.applyset)
        else:
            # Rejected objects are still in the manifests, so they are not pruned.
            from holdfast.cli.commands import apply_prune

            scope = apply_prune.PruneScope(
                tuple(self._objects), options.selector, options.dry_run, options.prune_data
            )
            async with StatusLine("pruning") as progress:
                await apply_prune.prune(self._client, scope, progress, failures)

    async def _prepare(self) -> None:
        """Read the live objects, and raise ApiError for what rules out the whole apply."""
        client, options = self._client, self._options
        async with StatusLine("applying"):
            if options.waits:
                await waiting.require_support(client)
            if options.atomic or options.applyset or not options.server_side:
                self._existing = await lookups.get_existing(client, (m.key for m in self._objects))
            if options.applyset is not None:
                applyset.check_membership(options.applyset, self._existing)
                parent = await applyset.read_parent(client, options.applyset)
                applyset.recorded_scope(options.applyset, parent)  # Validates the parent.

    async def _apply_atomically(self) -> None:
        failures = self._failures
        await self._check_with_dry_run()
        if failures.count:
            print_error("nothing was changed")
            return
        with _on_first_signal(self._interrupt):
            try:
                await self._write()
                if not (failures.count or self._interrupted):
                    await self._wait_until_ready()
            except ApiError as error:
                print_error(error.message)
                failures.count += 1
        if failures.count or self._interrupted:
            await self._take_back()
        if self._interrupted:
            raise click.Abort

    def _interrupt(self) -> None:
        """End the wait. Writes in progress finish, so that it is known what to take back."""
        self._interrupted = True
        if self._wait is not None:
            self._wait.cancel()

    async def _check_with_dry_run(self) -> None:
        """Record the errors of a server dry run, except those that other manifests may resolve."""
        keys = {manifest.key for manifest in self._objects}
        new = keys - self._existing.keys()
        new_names = {key.name for key in new}
        checkable = [
            manifest
            for manifest in self._objects
            if BulkKey("namespaces", "", manifest.namespace) not in new
            and BulkKey(CRD_RESOURCE, "", manifest.resource) not in keys
        ]
        options = ApplyOptions(self._options.server_side, self._options.force_conflicts, "server")
        quiet = self._client.managed_by(self._client.manager)
        quiet.warned = None  # The real writes repeat the warnings.
        async with StatusLine("checking with a dry run"):
            for chunk in writes.batches(checkable):
                results = await writes.apply_batch(quiet, chunk, self._existing, options)
                for manifest, result in zip(chunk, results, strict=True):
                    if isinstance(result, ApiError) and not _lacks_one_of(result, new_names):
                        self._failures.record(result, manifest.source)

    async def _write(self) -> None:
        options, objects = self._options, self._objects
        async with StatusLine("applying") as progress:
            if options.applyset is not None and options.dry_run == "none" and objects:
                home = BulkKey("namespaces", "", options.applyset.namespace)
                await self._write_objects([m for m in objects if m.key == home], progress)
                await self._extend_parent(options.applyset)
                objects = [manifest for manifest in objects if manifest.key != home]
            await self._write_objects(objects, progress)

    async def _extend_parent(self, members: applyset.ApplySet) -> None:
        before = await applyset.read_parent(self._client, members)
        scope = applyset.recorded_scope(members, before).union(applyset.scope_of(self._objects))
        after = await applyset.write_parent(self._client, members, scope)
        kind = kinds.by_resource(members.resource)
        self._parent = AppliedChange(kind, members.key, "", before, after)

    async def _write_objects(self, objects: Sequence[ObjectManifest], progress: StatusLine) -> None:
        options, count = self._options, 0
        for chunk in writes.batches(objects):
            if self._interrupted or (options.atomic and self._failures.count):
                return
            progress.text(f"applying {count + 1} of {len(objects)}: {chunk[0].name}")
            count += len(chunk)
            results = await writes.apply_batch(self._client, chunk, self._existing, options)
            # Recording an error may raise it, so first note everything that was written.
            for manifest, result in zip(chunk, results, strict=True):
                if not isinstance(result, ApiError):
                    self._changes.append(result)
                elif result.reason in _UNKNOWN_OUTCOMES:
                    self._uncertain.append(manifest)
            for manifest, result in zip(chunk, results, strict=True):
                if isinstance(result, ApiError):
                    self._failures.record(result, manifest.source)
                elif options.prints_lines:
                    line = (manifest.kind, manifest.name, result.verb, options.dry_run)
                    progress.echo(write_results.format_line(*line))
            if options.dry_run == "none":
                await object_watch.wait_until_established(self._client, [m.key for m in chunk])

    async def _wait_until_ready(self) -> None:
        objects = [AwaitedObject(change.kind, change.key) for change in self._changes]
        self._wait = asyncio.create_task(
            waiting.wait_until_ready(self._client, objects, self._options.timeout_s, self._failures)
        )
        try:
            if await self._wait:
                count = len(set(objects))
                click.echo(f"{count} object{' is' if count == 1 else 's are'} ready", err=True)
        except asyncio.CancelledError:
            if not self._interrupted:
                raise

    async def _print_objects(self, output: printer.OutputFormat) -> None:
        latest: lookups.ObjectsByKey = {}
        if self._options.waits and not output.by_name:
            latest = await lookups.get_existing(self._client, (c.key for c in self._changes))
        write_results.show([(c.kind, latest.get(c.key, c.after)) for c in self._changes], output)

    async def _take_back(self) -> None:
        from holdfast.cli.apply.undo import ApplyUndo

        click.echo("taking the change back; Ctrl-C leaves it unfinished", err=True)
        undo = ApplyUndo(self._client, server_side=self._options.server_side)
        async with StatusLine("taking the change back"):
            await undo.run(self._changes, self._parent)
        objects = [
            AwaitedObject(change.kind, change.key, change.after.metadata.uid, change.before is None)
            for change in undo.undone
        ]
        for item in objects:
            if self._parent is None or item.key != self._parent.key:
                click.echo(f"{item} {'deleted' if item.deleted else 'restored'}", err=True)
        for change, reason in undo.remaining:
            name = printer.full_name(change.kind, change.key.name)
            print_error(f"{name} was not {'restored' if change.before else 'deleted'}: {reason}")
        for manifest in self._uncertain:
            name = printer.full_name(manifest.kind, manifest.name)
            print_error(f"{name} may have been written, and was not taken back")
        timeout_s = self._options.timeout_s
        is_ready = await waiting.wait_until_ready(self._client, objects, timeout_s, self._failures)
        left = len(undo.remaining) + len(self._uncertain)
        summary = "the change was taken back"
        summary += f", except for {left} object{'s' * (left > 1)}" if left else ""
        print_error(summary if is_ready else f"{summary}, but the previous state is not ready")

    async def _prune(self, members: applyset.ApplySet) -> None:
        from holdfast.cli.apply import safeguards

        client, options = self._client, self._options
        pruned = []
        async with StatusLine("pruning") as progress:
            candidates = await applyset.departed(client, members, self._objects)
            selection = await safeguards.select_pruned(
                client, candidates, self._objects, with_data=options.prune_data
            )
            departed = [
                AwaitedObject(kind, applyset.key_of(kind, message), message.metadata.uid, True)
                for kind, message in selection.pruned
            ]
            for chunk in batching.split_batches(departed, lambda item: item.key):
                deletes = [
                    Write(WriteVerb.DELETE, **item.key._asdict(), uid=item.uid) for item in chunk
                ]
                outcomes = await client.batch(deletes, dry_run=options.dry_run != "none")
                for item, outcome in zip(chunk, outcomes, strict=True):
                    if outcome.error is not None and outcome.error.reason is not Reason.NOT_FOUND:
                        self._failures.record(outcome.error)
                        continue
                    pruned.append(item)
                    line = (item.kind, item.key.name, "pruned", options.dry_run)
                    if options.prints_lines:
                        progress.echo(write_results.format_line(*line))
                    else:
                        click.echo(write_results.format_line(*line), err=True)
        selection.report_kept()
        if options.dry_run == "none" and self._objects and not self._failures.count:
            # What is kept stays a member, so that a later apply prunes it.
            kept = [ObjectManifest(kind, message, {}, "") for kind, message, _ in selection.kept]
            await applyset.write_parent(client, members, applyset.scope_of([*self._objects, *kept]))
        if options.waits:
            await waiting.wait_until_ready(client, pruned, options.timeout_s, self._failures)


def _lacks_one_of(error: ApiError, names: set[str]) -> bool:
    """Return whether an error says that an object with one of these names does not exist."""
    is_lookup = error.reason in (Reason.NOT_FOUND, Reason.FORBIDDEN) and "found" in error.message
    # The message starts with the name of the rejected object itself.
    words = error.message.split("forbidden", 1)[-1].replace('"', " ").replace("/", " ").split()
    return is_lookup and any(word.rstrip(":,") in names for word in words)


@contextlib.contextmanager
def _on_first_signal(callback: Callable[[], None]) -> Iterator[None]:
    """Call `callback` for the first SIGINT or SIGTERM. A second one has its usual effect."""
    loop = asyncio.get_running_loop()

    def restore() -> None:
        for number in _SIGNALS:
            loop.remove_signal_handler(number)

    def handle() -> None:
        restore()
        callback()

    for number in _SIGNALS:
        loop.add_signal_handler(number, handle)
    try:
        yield
    finally:
        restore()
