"""`holdfast patch`: update one object with a patch given as JSON or YAML."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.input import discovery, targets
from holdfast.cli.output import printer, write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

TYPES = ["strategic", "merge", "json"]


@click.command("patch")
@shared_flags.objects(metavar="[TYPE NAME | TYPE/NAME]")
@targets.flags
@session.flags
@click.option("-p", "--patch", "text", default="", help="The patch, as JSON or YAML.")
@click.option("--patch-file", help="File that contains the patch, or - for standard input.")
@click.option(
    "--type",
    "type_",
    type=click.Choice(TYPES),
    help="Type of the patch. Defaults to strategic, or to merge for custom resources.",
)
@click.option(
    "--subresource",
    type=click.Choice(["status", "scale", "resize"]),
    help="Patch this subresource of the object.",
)
@printer.flag
@shared_flags.server_dry_run
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Update fields of a resource, as in `patch TYPE/NAME -p '{"spec":{"replicas":2}}'`."""
    kind, name, namespace = targets.resolve_one(target, words, opts)
    if bool(opts["text"]) == bool(opts["patch_file"]):
        raise click.UsageError("give the patch with -p or with --patch-file (exactly one)")
    body = _body(opts["text"], opts["patch_file"])
    subresource = opts["subresource"] or ""
    # `table` is the default output format, which here prints only a one-line confirmation.
    if subresource == "scale" and not opts["output"].table:
        raise click.UsageError("-o cannot be used with --subresource=scale")

    async def work(client: Client) -> None:
        message = await client.patch(
            kind.resource,
            name,
            namespace,
            opts["type_"] or discovery.patch_type(kind.resource),
            body,
            subresource=subresource,
            dry_run=opts["dry_run"] == "server",
        )
        if opts["output"].table:
            click.echo(write_results.format_line(kind, name, "patched", opts["dry_run"]))
        else:
            write_results.show([(kind, message)], opts["output"])

    session.run(target, work, "kubectl-patch")


def _body(text: str, file: str | None) -> bytes:
    """Return the patch as JSON. Raises ApiError with file and line if it cannot be parsed."""
    from holdfast.api import codec

    source = file or "--patch"
    try:
        data = _read(file) if file else text.encode()
        documents = codec.load_yaml(data)
    except OSError as error:
        raise ApiError(Reason.BAD_REQUEST, f"cannot read {file}: {error.strerror}") from None
    except ApiError as error:
        raise ApiError(error.reason, f"{source}: {error.message}") from None
    if len(documents) != 1 or not isinstance(documents[0].tree, dict | list):
        raise ApiError(Reason.BAD_REQUEST, f"{source}: one JSON or YAML object is expected")
    return json.dumps(documents[0].tree).encode()


def _read(file: str) -> bytes:
    if file == "-":
        return sys.stdin.buffer.read()
    return Path(file).read_bytes()
