"""`holdfast edit`: open an object in an editor and send the changes as a patch."""

from __future__ import annotations

import os
import shlex
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.cli import session, shared_flags
from holdfast.cli.input import discovery, targets
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind
    from holdfast.api.messages import ApiObject
    from holdfast.api.patches.edits import MergedEdit

EDITS_MAX = 10
"""How many times the editor is opened before the command gives up."""
HEADER = """# Please edit the object below. Lines that begin with '#' are ignored, and an unchanged
# or empty file cancels the edit. If saving fails, the editor opens again with the reason.
#
"""


@click.command("edit")
@shared_flags.objects(metavar="[TYPE NAME | TYPE/NAME]")
@targets.flags
@session.flags
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Edit the resource TYPE/NAME in the editor set by $KUBE_EDITOR or $EDITOR."""
    kind, name, namespace = targets.resolve_one(target, words, opts)

    async def work(client: Client) -> None:
        from holdfast.api import codec
        from holdfast.api.patches.edits import editable_json

        current = await client.get(kind.resource, name, namespace)
        text = codec.dump_yaml(editable_json(kind, current))
        reason = details = ""
        for _ in range(EDITS_MAX):
            edited = _edit(text, f"{reason}\n{details}".strip())
            if edited is None or edited == text:
                if reason:
                    raise ApiError(Reason.INVALID, f"edit cancelled, nothing was changed: {reason}")
                click.echo("Edit cancelled, no changes made.")
                return
            try:
                edit, stored = await _apply(client, kind, current, edited)
            except ApiError as error:
                text, reason = edited, error.message
                continue
            if not edit.conflicts:
                click.echo(write_results.format_line(kind, name, "edited"))
                return
            current, text = stored, codec.dump_yaml(edit.merged)
            reason, details = edit.conflict_message, "\n".join(_conflict_lines(edit))
        raise ApiError(Reason.INVALID, f"gave up after {EDITS_MAX} edits: {reason}")

    session.run(target, work, "kubectl-edit")


async def _apply(
    client: Client, kind: Kind, original: ApiObject, text: str
) -> tuple[MergedEdit, ApiObject]:
    from holdfast.api.bulk.edits import apply_edit
    from holdfast.api.patches import edits

    edited = edits.parse_edit(kind, original, text, discovery.by_kind)

    async def rebase(stored: ApiObject) -> MergedEdit:
        return edits.rebase(kind, original, edited, stored)

    return await apply_edit(client, kind, original, rebase)


def _conflict_lines(edit: MergedEdit) -> Iterator[str]:
    """Yield what each side has changed, from which the user can repeat their own change."""
    import difflib

    from holdfast.api.patches.edits import conflict_texts

    yield "The object below has their version of that, and your other changes."
    for conflict in edit.conflicts:
        original, edited, stored = (text.splitlines() for text in conflict_texts(conflict))
        for who, lines in (("Their", stored), ("Your", edited)):
            yield f"\n{who} change of {conflict.path}:"
            yield from list(difflib.unified_diff(original, lines, lineterm=""))[2:]


def _edit(text: str, reason: str) -> str | None:
    """Let the user edit `text`, showing `reason` (why the last save failed) in a comment.

    Returns the edited text without comment lines, or None if it is empty. Raises ApiError if the
    editor fails.
    """
    editor = os.environ.get("KUBE_EDITOR") or os.environ.get("EDITOR") or "vi"
    comment = "".join(f"# {line}\n" for line in reason.splitlines())
    with tempfile.NamedTemporaryFile("w+", suffix=".yaml", prefix="holdfast-edit-") as file:
        file.write(HEADER + comment + text)
        file.flush()
        try:
            result = subprocess.run([*shlex.split(editor), file.name], check=False)
        except OSError as error:
            message = f'cannot start the editor "{editor}": {error.strerror}; set $EDITOR'
            raise ApiError(Reason.BAD_REQUEST, message) from None
        if result.returncode:
            raise ApiError(Reason.BAD_REQUEST, f'the editor "{editor}" failed: nothing was changed')
        lines = Path(file.name).read_text(errors="replace").splitlines(keepends=True)
    edited = "".join(line for line in lines if not line.startswith("#"))
    return edited if edited.strip() else None
