"""Create objects and print the results, for the `create`, `run` and `expose` commands."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, NamedTuple

from holdfast.api.bulk import batching, calls, pending_references
from holdfast.api.bulk.batching import BulkKey
from holdfast.api.bulk.pending_references import PendingObject
from holdfast.api.errors import ApiError
from holdfast.api.kinds import Kind
from holdfast.cli import session
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.input import discovery
from holdfast.cli.output import write_results
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


class NewObject(NamedTuple):
    """An object to create."""

    kind: Kind
    message: Any
    source: str = ""
    """The file and line, such as "web.yaml:12". Empty for an object generated from flags."""


async def create_and_print(
    client: Client | None,
    namespace: str,
    new_objects: Iterable[NewObject],
    opts: dict[str, Any],
    success_text: str = "created",
) -> None:
    """Create the objects and print a line for each, or the objects if -o was given.

    A rejected object does not stop the others, but the process then exits with an error. `client`
    is None for --dry-run=client. `namespace` applies to objects that specify none. `opts` holds
    the values of -o and --dry-run, and `success_text` is the past participle to print.
    """
    from holdfast.api.bulk import object_watch

    failures = ErrorCollector()
    new_objects = list(new_objects)
    if client is not None:
        keyed = [(_key(namespace, new), new) for new in new_objects]
        pending_references.correct_warnings(
            client, [PendingObject(new.kind, key.namespace, new.message) for key, new in keyed]
        )
    dry_run, output_format = opts["dry_run"], opts["output"]
    created = []
    async with StatusLine("creating") as progress:
        key_of = functools.partial(_key, namespace)
        for chunk in batching.split_batches(
            new_objects, key_of, lambda new: int(new.message.ByteSize())
        ):
            progress.text(f"creating {chunk[0].message.metadata.name}")
            results = await _create_batch(client, chunk, list(map(key_of, chunk)), opts)
            for new, result in zip(chunk, results, strict=True):
                if isinstance(result, ApiError):
                    failures.record(result, new.source)
                    continue
                created.append((new.kind, result))
                if output_format.table:
                    name = result.metadata.name or result.metadata.generateName
                    progress.echo(write_results.format_line(new.kind, name, success_text, dry_run))
            if client is not None and dry_run == "none":
                await object_watch.wait_until_established(client, list(map(key_of, chunk)))
    write_results.show(created, output_format)
    failures.exit_if_failed()


def _key(namespace: str, new: NewObject) -> BulkKey:
    """Return the object's key, using `namespace` if the object specifies none."""
    metadata = new.message.metadata
    object_ns = (metadata.namespace or namespace) if new.kind.namespaced else ""
    return BulkKey(new.kind.resource, object_ns, metadata.name)


async def _create_batch(
    client: Client | None, chunk: list[NewObject], keys: list[BulkKey], opts: dict[str, Any]
) -> list[Any]:
    """Create one batch, and return the created object or the ApiError for each item."""
    from holdfast.api.client.events import Write, WriteVerb

    if client is None or opts["dry_run"] == "client":
        return [new.message for new in chunk]
    writes = [
        Write(WriteVerb.CREATE, key.resource, new.message, key.namespace)
        for new, key in zip(chunk, keys, strict=True)
    ]
    needs_objects, server_dry_run = not opts["output"].by_name, opts["dry_run"] == "server"
    return await calls.create(client, writes, whole=needs_objects, dry_run=server_dry_run)


def from_tree(tree: dict[str, Any]) -> NewObject:
    """Decode a JSON object that was generated from flags."""
    from holdfast.api import codec

    kind, message = codec.decode_object(tree, discovery.by_kind)
    return NewObject(kind, message)


def create(
    target: ClusterTarget, new: Iterable[NewObject], opts: dict[str, Any], manager: str
) -> None:
    """Connect if necessary and create the objects with the field manager `manager`."""
    if opts["dry_run"] != "client":
        session.run(
            target, lambda client: create_and_print(client, target.namespace, new, opts), manager
        )
        return
    objects = list(new)
    for kind, message, _source in objects:
        if kind.namespaced and target.namespace_flag:
            message.metadata.namespace = target.namespace_flag
    asyncio.run(create_and_print(None, "", objects, opts))
