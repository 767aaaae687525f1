"""`holdfast label` and `holdfast annotate`: set or remove keys with one merge patch per object."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.bulk import batching, calls
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason, not_found
from holdfast.api.kinds import Kind
from holdfast.cli import session, shared_flags
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import selection
from holdfast.cli.input.selection import ObjectSelection
from holdfast.cli.output import printer, write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


def split(words: Iterable[str]) -> tuple[list[str], dict[str, str | None]]:
    """Split the arguments into object names and changes. KEY- gives None, which removes the key.

    Raises click.UsageError for a malformed change or a repeated key.
    """
    names: list[str] = []
    changes: dict[str, str | None] = {}
    for word in words:
        key, equals, value = word.partition("=")
        if not equals and word.endswith("-"):  # No object name ends with "-".
            key = word[:-1]
        elif not equals and not changes:
            names.append(word)
            continue
        elif not equals or not key:
            raise click.UsageError(f'"{word}" is neither KEY=VALUE nor KEY-')
        if key in changes:
            raise click.UsageError(f'"{key}" is given twice')
        changes[key] = value if equals else None
    return names, changes


def _make_command(name: str, field: str, past_tense: str, text: str) -> click.Command:
    """Return the command `name`, which changes the map `field` of the objects' metadata.

    `past_tense` is the word to print for each changed object, and `text` is the command's help.
    """

    @click.command(name, help=text)
    @shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...] [KEY=VALUE | KEY-]...")
    @selection.flags
    @session.flags
    @write_results.dry_run_flag
    @click.option(
        "--overwrite", is_flag=True, help="Allow overwriting keys that have a different value."
    )
    @click.option(
        "--list", "show", is_flag=True, help="List the keys and values without changing them."
    )
    def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
        names, changes = split(words)
        if bool(changes) == opts["show"]:
            raise click.UsageError("give KEY=VALUE to set, KEY- to remove, or --list (exactly one)")
        object_selection = selection.parse(target, tuple(names), opts)
        failures, dry_run = ErrorCollector(), opts["dry_run"]

        async def work(client: Client) -> None:
            async def update_object(item: tuple[Kind, Any]) -> str:
                """Update one object and return its result line."""
                kind, message = item
                current = getattr(message.metadata, field)
                _check_overwrite(kind, message, current, changes, overwrite=opts["overwrite"])
                changed = any(current.get(key) != value for key, value in changes.items())
                if changed and dry_run != "client":
                    body = json.dumps({"metadata": {field: changes}}).encode()
                    object_key = (kind.resource, message.metadata.name, message.metadata.namespace)
                    await client.patch(*object_key, "merge", body, dry_run=dry_run == "server")
                word = past_tense if changed else f"not {past_tense}"
                return write_results.format_line(kind, message.metadata.name, word, dry_run)

            objects = await _objects(client, object_selection, failures)
            if opts["show"]:
                for _kind, message in objects:
                    current = sorted(getattr(message.metadata, field).items())
                    click.echo("\n".join(f"{key}={value}" for key, value in current))
                return
            for chunk in batching.split_batches(objects, _bulk_key):
                for result in await calls.gather_results(map(update_object, chunk)):
                    if isinstance(result, ApiError):
                        failures.record(result)
                    else:
                        click.echo(result)

        session.run(target, work, f"kubectl-{name}")
        failures.exit_if_failed()

    return command


def _bulk_key(item: tuple[Kind, Any]) -> BulkKey:
    kind, message = item
    return BulkKey(kind.resource, message.metadata.namespace, message.metadata.name)


def _check_overwrite(
    kind: Kind,
    message: Any,
    current: Mapping[str, str],
    changes: Mapping[str, str | None],
    *,
    overwrite: bool,
) -> None:
    """Raise ApiError if a change would replace a value in `current` without --overwrite."""
    for key, value in changes.items():
        if not overwrite and value is not None and current.get(key, value) != value:
            full = printer.full_name(kind, message.metadata.name)
            text = f"{full} already has {key}={current.get(key)}: add --overwrite to change it"
            raise ApiError(Reason.CONFLICT, text)


async def _objects(
    client: Client, object_selection: ObjectSelection, failures: ErrorCollector
) -> list[tuple[Kind, Any]]:
    """Fetch the selected objects. A missing object is recorded in `failures`."""
    from holdfast.api.bulk import lookups

    items = {
        BulkKey(i.kind.resource, i.namespace, i.name): i
        for i in await object_selection.items(client)
    }
    existing = await lookups.get_existing(client, items)
    for object_key in items:
        if object_key not in existing:
            failures.record(not_found(object_key.resource, object_key.name))
    return [
        (item.kind, existing[object_key])
        for object_key, item in items.items()
        if object_key in existing
    ]


label = _make_command(
    "label", "labels", "labeled", "Set labels with TYPE/NAME KEY=VALUE, or remove them with KEY-."
)
annotate = _make_command(
    "annotate",
    "annotations",
    "annotated",
    "Set annotations with TYPE/NAME KEY=VALUE, or remove them with KEY-.",
)
