"""`holdfast get --all-clusters`: list objects in every member of the federation.

Each cluster is read with the user's own credentials, from the kubeconfig context that has that
member's CA. A member without such a context, or that does not answer, is reported as an error
after the objects of the others.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kubeconfig
from holdfast.api.client import Client, Endpoint
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason, not_found, tolerating
from holdfast.api.features.federation import federation
from holdfast.cli.commands import get
from holdfast.cli.output import printer, sorting

if TYPE_CHECKING:
    from holdfast.api.federation.v1.federation_pb2 import FederationMember
    from holdfast.cli.failures import ErrorCollector
    from holdfast.cli.input.resource_args import ResourceArgument
    from holdfast.cli.session import ClusterTarget

CLUSTER_ANNOTATION = "holdfast.dev/cluster"
"""Added to the printed objects. It is not stored."""
TIMEOUT_S = 30.0
"""How long one cluster may take."""

_Located = list[tuple[str, Any]]
"""Objects of one kind, each with the name of its cluster."""


async def show(
    client: Client,
    target: ClusterTarget,
    resource_args: Sequence[ResourceArgument],
    get_flags: get.GetFlags,
    failures: ErrorCollector,
) -> None:
    """Fetch the objects from all members at once, and print them."""
    members = (await client.list(federation.RESOURCE)).objects
    if not members:
        raise ApiError(Reason.BAD_REQUEST, "--all-clusters: this cluster is in no federation")
    contexts = _contexts(target)

    async def read(member: FederationMember) -> list[list[Any]]:
        if federation.is_local(member):
            return [await _fetch(client, item, get_flags) for item in resource_args]
        endpoint = _endpoint_for(member, contexts)
        async with Client.connect(endpoint, others=target.impersonation) as other:
            return [await _fetch(other, item, get_flags) for item in resource_args]

    results = await asyncio.gather(*(_result_or_error(read(member)) for member in members))
    located: list[_Located] = [[] for _ in resource_args]
    errors = []
    for member, result in zip(members, results, strict=True):
        name = member.metadata.name
        if isinstance(result, ApiError):
            message = f'cluster "{name}" is missing: {result.message}'
            errors.append(ApiError(Reason.NOT_FOUND, message))
            continue
        for objects, messages in zip(located, result, strict=True):
            objects += [(name, message) for message in messages]
    if not errors and not get_flags.ignore_not_found:
        for item, objects in zip(resource_args, located, strict=True):
            present = {message.metadata.name for _, message in objects}
            errors += [not_found(item.kind.resource, n) for n in item.names if n not in present]
        if not errors and not any(located) and get_flags.output_format.table:
            click.echo("No resources found in any cluster.", err=True)
    pairs = zip(resource_args, located, strict=True)
    _print([(item, _sorted(item, objects, get_flags)) for item, objects in pairs], get_flags)
    for error in errors:
        failures.record(error)


async def _result_or_error(reading: Awaitable[list[list[Any]]]) -> list[list[Any]] | ApiError:
    try:
        return await asyncio.wait_for(reading, TIMEOUT_S)
    except TimeoutError:
        return ApiError(Reason.TIMEOUT, f"no answer within {TIMEOUT_S:.0f} s")
    except ApiError as error:
        return error


def _contexts(target: ClusterTarget) -> list[tuple[str, Endpoint]]:
    """Return the usable contexts by name.

    Each file is also read alone, because the files of all clusters call their context "holdfast".
    """
    contexts = []
    for files in (target.files, *((path,) for path in target.files if path.exists())):
        config = kubeconfig.read(files)
        for name in config.contexts:
            with contextlib.suppress(ApiError):  # It may be a context of another tool.
                contexts.append((name, kubeconfig.endpoint(config, name)))
    return contexts


def _endpoint_for(member: FederationMember, contexts: Sequence[tuple[str, Endpoint]]) -> Endpoint:
    """Return the first context with the member's CA, preferring one that has the member's name."""
    ca_pem = member.spec.caCertificate.encode().partition(b"-----END")[0].strip()  # the one in use
    matching = [context for context in contexts if ca_pem in context[1].ca_pem]
    if not matching:
        message = "your kubeconfig has no context for it: add its file to $KUBECONFIG"
        raise ApiError(Reason.NOT_FOUND, message)
    return min(matching, key=lambda context: context[0] != member.metadata.name)[1]


async def _fetch(client: Client, item: ResourceArgument, get_flags: get.GetFlags) -> list[Any]:
    resource, namespace = item.kind.resource, get.namespace_of(item, get_flags)
    if not item.names:
        labels, fields = get_flags.labels, get_flags.fields
        return (await client.list(resource, namespace, labels=labels, fields=fields)).objects
    messages = []
    for name in item.names:
        with tolerating(Reason.NOT_FOUND):
            messages.append(await client.get(resource, name, namespace))
    return messages


def _sorted(item: ResourceArgument, objects: _Located, get_flags: get.GetFlags) -> _Located:
    if not get_flags.sort_by or not objects:
        return objects
    return sorting.sort_by_path(
        objects, lambda pair: printer.to_json(item.kind, pair[1]), get_flags.sort_by
    )


def _print(fetched: Sequence[tuple[ResourceArgument, _Located]], get_flags: get.GetFlags) -> None:
    output_format, now = get_flags.output_format, time.time()
    if output_format.table:
        tables = []
        for item, objects in fetched:
            table = get.table_for(item, get_flags, prefix=len(fetched) > 1)
            header = ["CLUSTER", *table.header()] if get_flags.headers else []
            if rows := [[cluster, *table.row(message, now)] for cluster, message in objects]:
                tables.append("\n".join(format_table(header, rows)))
        if tables:
            click.echo("\n\n".join(tables))
        return
    listed = [(item.kind, *pair) for item, objects in fetched for pair in objects]
    if output_format.name == "name":
        for kind, cluster, message in listed:
            click.echo(f"{cluster} {printer.full_name(kind, message.metadata.name)}")
        return
    for _, cluster, message in listed:
        message.metadata.annotations[CLUSTER_ANNOTATION] = cluster
    annotated = [(kind, message) for kind, _, message in listed]
    printer.print_objects(annotated, output_format, single=False, headers=get_flags.headers)
