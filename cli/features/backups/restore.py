"""`holdfast restore`: brings back objects and volume data from a backup in a repository."""

from __future__ import annotations

import asyncio
import copy
import hashlib
import os
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds, names, phrases
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.features.backups.restore.objects import RestoreScope
from holdfast.api.objects.storage import claims
from holdfast.cli import session, shared_flags
from holdfast.cli.features.backups import repositories
from holdfast.cli.progress import StatusLine
from holdfast.cli.waits import duration_option

if TYPE_CHECKING:
    from holdfast.api.backups.v1.backups_pb2 import Backup
    from holdfast.api.bulk.batching import BulkKey
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.data import ClaimProgress
    from holdfast.api.features.backups.restore.plan import RestoreItem, RestorePlan
    from holdfast.cli.session import ClusterTarget

MANAGER = "holdfast-restore"
SEARCHED_MAX = 100
"""The most backups that --or-earlier reads."""


@dataclass(frozen=True, slots=True)
class _Flags:
    """The command's own argument and flags."""

    backup: str | None
    schedule: str | None
    url: str | None
    repository: str | None
    credentials: repositories.CredentialFiles
    namespaces: str | None
    to_namespace: str | None
    as_replacement: bool
    allow_egress: bool
    claim: str | None
    to_claim: str | None
    only: str | None
    or_earlier: bool
    storage_classes: tuple[str, ...]
    overwrite: bool
    reuse_volumes: bool
    dry_run: bool
    yes: bool
    verbose: bool
    wait: bool
    timeout: float


@click.command("restore")
@click.argument("backup", required=False)
@click.option("--schedule", metavar="NAME", help="Restore the newest backup of this schedule.")
@click.option(
    "--from", "url", metavar="URL", help="Add this repository, read-only, and restore from it."
)
@click.option(
    "--repository",
    metavar="NAME",
    help="Restore the newest backup of this repository. With --from, the name to give it.",
)
@repositories.credential_flags
@click.option("--namespaces", metavar="A,B", help="Restore only these namespaces.")
@click.option("--to-namespace", metavar="NAME", help="Restore one namespace under this name.")
@click.option(
    "--as-replacement",
    is_flag=True,
    help="With --to-namespace, also take over the original's hosts, ports and Jobs. Use it only if"
    " the original no longer runs.",
)
@click.option(
    "--allow-egress",
    is_flag=True,
    help="With --to-namespace, let the copy reach the original's outside services.",
)
@click.option("--claim", metavar="NAME", help="Restore only this claim of the namespace.")
@click.option("--to-claim", metavar="NAME", help="Restore the claim under this name.")
@click.option(
    "--only",
    metavar="TYPE[/NAME],...",
    help="Restore only these objects, such as secret/tls. A custom TYPE is the name of its CRD.",
)
@click.option(
    "--or-earlier",
    is_flag=True,
    help="With --only, go back to the newest backup that has the objects.",
)
@shared_flags.storage_classes
@click.option(
    "--overwrite", is_flag=True, help="Replace existing objects, except claims, pods and Jobs."
)
@click.option(
    "--reuse-volumes",
    is_flag=True,
    help="Bind claims to their old CSI, NFS or static volumes, and leave the data there as it is.",
)
@click.option("--dry-run", is_flag=True, help="Only print the plan.")
@click.option("-y", "--yes", is_flag=True, help="Do not ask for confirmation.")
@click.option("-v", "--verbose", is_flag=True, help="Name every object in the plan.")
@click.option("--wait/--no-wait", default=True, help="Wait until the claims have their data.")
@duration_option(
    "--timeout", default="0s", help="How long to wait for the data. 0s means no limit."
)
@session.flags
def command(target: ClusterTarget, **given: Any) -> None:
    """Restore objects and volume data from a backup.

    Restores all that BACKUP holds, the namespace given with -n, or one claim. It prints a plan and
    asks first, and leaves existing objects alone. If it is interrupted, run it again. For a file
    from `backup save`, use `holdfast backup restore`.
    """
    flags = _Flags(**given)
    if flags.backup and flags.schedule:
        raise click.UsageError("give either BACKUP or --schedule")
    if not (flags.backup or flags.schedule or flags.url or flags.repository):
        raise click.UsageError("name a backup, or give --schedule, --repository or --from")
    if flags.url is None and flags.credentials != repositories.CredentialFiles():
        raise click.UsageError("the flags for credentials need --from")
    if flags.to_claim is not None and flags.claim is None:
        raise click.UsageError("--to-claim needs --claim")
    if flags.claim is not None and flags.reuse_volumes:
        raise click.UsageError("--reuse-volumes cannot be used with --claim")
    if flags.as_replacement and (flags.to_namespace is None or flags.claim is not None):
        raise click.UsageError("--as-replacement needs --to-namespace, without --claim")
    if flags.allow_egress and (flags.to_namespace is None or flags.claim is not None):
        raise click.UsageError("--allow-egress needs --to-namespace, without --claim")
    claim = None
    if flags.claim is not None:
        new_name = flags.claim if flags.to_claim is None else flags.to_claim
        claim = (flags.claim, _checked("the claim's name", new_name, names.subdomain))
    classes = dict(map(_class_pair, flags.storage_classes))
    namespaces = _namespaces(target, flags)
    scope = RestoreScope(
        namespaces,
        claim,
        classes,
        flags.overwrite,
        flags.reuse_volumes,
        flags.as_replacement,
        _only(flags),
        allows_egress=flags.allow_egress,
    )
    secret = {} if flags.url is None else repositories.secret_data(flags.url, flags.credentials)
    session.run(target, lambda client: _restore(client, flags, scope, secret), MANAGER)


def _checked(flag: str, name: str, rule: Callable[[str], str]) -> str:
    if problem := rule(name):
        raise click.UsageError(f'{flag}: "{name}" is invalid: {problem}')
    return name


def _namespaces(target: ClusterTarget, flags: _Flags) -> dict[str, str]:
    """Return the selected namespaces, each with its new name."""
    listed, new_name, is_one_claim = flags.namespaces, flags.to_namespace, flags.claim is not None
    if listed is not None and target.namespace_flag:
        raise click.UsageError("give either -n or --namespaces")
    if listed is not None:
        selected = [_checked("--namespaces", name, names.label) for name in listed.split(",")]
    else:
        selected = [target.namespace] if target.namespace_flag or is_one_claim else []
    if (is_one_claim or new_name is not None) and len(selected) != 1:
        flag = "--claim" if is_one_claim else "--to-namespace"
        raise click.UsageError(f"{flag} needs exactly one namespace: give it with -n")
    if new_name is not None:
        _checked("--to-namespace", new_name, names.label)
    return {name: new_name or name for name in selected}


def _only(flags: _Flags) -> tuple[tuple[str, str], ...]:
    """Return the resources and names that --only selects."""
    if flags.only is None:
        if flags.or_earlier:
            raise click.UsageError("--or-earlier needs --only")
        return ()
    if flags.claim is not None:
        raise click.UsageError("give either --only or --claim")
    selected = []
    for text in flags.only.split(","):
        word, slash, name = text.strip().partition("/")
        try:
            resource = kinds.by_word(word).resource
        except ApiError:
            resource = word if "." in word else ""  # Its CRD may exist only in the backup.
        if not resource or (slash and not name):
            rule = "must be TYPE or TYPE/NAME, where TYPE is a built-in kind or the name of a CRD"
            raise click.UsageError(f'--only: "{text}" {rule}')
        selected.append((resource, name))
    return tuple(selected)


def _class_pair(text: str) -> tuple[str, str]:
    old, separator, new = text.partition("=")
    if not separator:
        raise click.UsageError(f'--storage-class: "{text}" must have the form OLD=NEW')
    return old, _checked("--storage-class", new, names.subdomain)


async def _restore(
    client: Client, flags: _Flags, scope: RestoreScope, secret_data: dict[str, bytes]
) -> None:
    repository, is_added = await _open_repository(client, flags, secret_data)
    is_confirmed = False
    try:
        backup = await _find_backup(client, flags, repository, scope)
        async with StatusLine(f"reading backup {backup.metadata.name}"):
            backup, plan = await _plan(client, backup, scope, or_earlier=flags.or_earlier)
            warnings = [*_backup_warnings(backup, scope), *await _class_warnings(client, plan)]
            warnings += await _label_warnings(client, plan)
        is_confirmed = _confirm(backup, plan, warnings, flags)
    finally:
        if is_added and not is_confirmed:
            await repositories.remove(client, repository)
    if is_confirmed:
        await carry_out(client, plan, waits=flags.wait, timeout_s=flags.timeout)


async def _plan(
    client: Client, first: Backup, scope: RestoreScope, *, or_earlier: bool
) -> tuple[Backup, RestorePlan]:
    """Return the backup to restore, and its plan."""
    from holdfast.api.features.backups.client import list_backups
    from holdfast.api.features.backups.restore import choice, reading

    if not or_earlier:
        return first, await reading.make_plan(client, first, scope)
    wanted, problem = set(scope.namespaces), ""
    available = (item for item in await list_backups(client) if wanted <= {*item.status.namespaces})
    candidates = choice.going_back(available, first)[:SEARCHED_MAX]
    for backup in candidates:
        try:
            return backup, await reading.make_plan(client, backup, scope)
        except ApiError as error:
            if error.reason is not Reason.NOT_FOUND:
                raise
            problem = problem or error.message
    searched = phrases.format_count(len(candidates) - 1, "earlier backup")
    raise ApiError(Reason.NOT_FOUND, f"{problem}, and the search of {searched} failed too")


async def _open_repository(
    client: Client, flags: _Flags, secret_data: dict[str, bytes]
) -> tuple[str, bool]:
    """Return the name of the repository to search, if any, and whether it was added just now."""
    if flags.url is None:
        return flags.repository or "", False
    existing = await repositories.find(client, flags.url)
    name = existing.metadata.name if existing else ""
    digest = hashlib.sha256(flags.url.encode()).hexdigest()[:8]
    name = flags.repository or name or f"restore-{digest}"
    read_only = existing is None or existing.spec.readOnly
    await repositories.add(client, name, flags.url, secret_data, read_only=read_only)
    return name, existing is None


async def _find_backup(
    client: Client, flags: _Flags, repository: str, scope: RestoreScope
) -> Backup:
    from holdfast.api.features.backups.client import list_backups
    from holdfast.api.features.backups.restore import choice

    available = await list_backups(client, flags.backup or "")
    if not flags.backup:
        return choice.newest(
            available,
            repository=repository,
            schedule=flags.schedule or "",
            namespaces=scope.namespaces,
        )
    backup = next((item for item in available if repository in ("", item.spec.repository)), None)
    if backup is None:
        hint = "`holdfast backup list` shows those you may read"
        if await asyncio.to_thread(os.path.isfile, flags.backup):
            hint = "for a file from `backup save`, use `holdfast backup restore`"
        raise ApiError(Reason.NOT_FOUND, f'backup "{flags.backup}" not found: {hint}')
    if reason := backups.unreadable_reason(backup):
        raise ApiError(Reason.BAD_REQUEST, reason)
    return backup


def _backup_warnings(backup: Backup, scope: RestoreScope) -> list[str]:
    """Return the backup's warnings, except those about the claims of other namespaces."""
    selected = copy.deepcopy(backup)
    status = selected.status
    if scope.namespaces:
        status.ClearField("omittedCount")
    if scope.namespaces:
        for entries in (status.volumes, status.skipped, status.omitted):
            for index in reversed(range(len(entries))):
                if entries[index].namespace not in scope.namespaces:
                    del entries[index]
    omitted = (f"the backup does not hold {text}" for text in backups.omissions(selected))
    return list(filter(None, (backups.damage(backup), *backups.warnings(selected), *omitted)))


async def _class_warnings(client: Client, plan: RestorePlan) -> list[str]:
    """Return a warning for each storage class that new claims need, and that nothing provides."""
    from holdfast.api.features.backups.restore.plan import RestoreAction

    created = plan.with_action(RestoreAction.CREATE)
    specs = [item.tree.get("spec", {}) for item in created if item.key.resource == claims.CLAIMS]
    missing = {spec.get("storageClassName") for spec in specs if not spec.get("volumeName")}
    restored = {item.key.name for item in created if item.key.resource == claims.CLASSES}
    missing -= {None, "", *restored}
    if missing:
        try:
            missing -= {item.metadata.name for item in (await client.list(claims.CLASSES)).objects}
        except ApiError as error:
            if error.reason is not Reason.FORBIDDEN:
                raise
            return []
    return [
        f'the storage class "{name}" does not exist, so its claims wait until you create it or'
        " volumes for them; to use another class, give --storage-class"
        for name in sorted(missing)
    ]


async def _label_warnings(client: Client, plan: RestorePlan) -> list[str]:
    """Return a warning about the labels of the old cluster's nodes that no node has here."""
    nodes = (await client.list("nodes")).objects if plan.node_labels else ()
    present = {f"{key}={value}" for node in nodes for key, value in node.metadata.labels.items()}
    missing = [f"{text} ({node})" for text, node in plan.node_labels.items() if text not in present]
    text = "no node has these labels of the old nodes, so set those that you need"
    return [f"{text}: {phrases.join_first(missing, 10)}"] if missing else []


def _confirm(backup: Backup, plan: RestorePlan, warnings: list[str], flags: _Flags) -> bool:
    """Print the plan, and return whether to carry it out."""
    from holdfast.api.features.backups.restore.plan import WRITES
    from holdfast.cli.features.backups import restore_output as output

    click.echo("\n".join(output.plan_lines(backup, plan, verbose=flags.verbose)))
    for warning in warnings:
        session.warn(warning)
    if flags.dry_run:
        return False
    if plan.with_action(*WRITES) and not flags.yes:
        if not sys.stdin.isatty():
            raise click.UsageError("nothing was restored: add --yes to carry out this plan")
        click.confirm("Restore?", abort=True, err=True)
    return True


async def carry_out(client: Client, plan: RestorePlan, *, waits: bool, timeout_s: float) -> None:
    """Write a plan's objects, and print the progress. 0 s means no limit. Raises ApiError."""
    from holdfast.api.features.backups.restore.plan import WRITES, RestoreAction, displaced_claims
    from holdfast.api.features.backups.restore.runner import RestoreRunner
    from holdfast.cli.features.backups import restore_output as output

    to_write = plan.with_action(*WRITES)
    total = len(to_write)
    correct_warnings(client, _pending_objects(to_write))
    async with StatusLine("writing objects") as status:
        runner = RestoreRunner(client, plan, lambda n: status.text(f"wrote {n} of {total} objects"))
        outcome = await runner.run()
    for line in output.message_lines("Note", outcome.notes):
        click.echo(line)
    click.echo(f"Wrote {len(outcome.written)} of {total} objects.")
    for line in output.message_lines("Failed", outcome.failures):
        click.echo(line, err=True)
    if outcome.failures:
        message = (
            f"{len(outcome.failures)} of the objects failed; when you have removed the cause,"
            f" restore the backup {plan.backup} again"
        )
        raise ApiError(Reason.NOT_READY, message)
    restored = plan.with_action(RestoreAction.CREATE, RestoreAction.RESTORED)
    keys = [item.key for item in restored if item.data_bytes is not None]
    if keys and waits:
        await wait_for_data(client, keys, timeout_s)
        has_kept = any(item.data_bytes is not None for item in plan.with_action(RestoreAction.KEEP))
        click.echo(f"{'The restored' if has_kept else 'All'} claims have their data.")
    elif keys:
        click.echo("The cluster fills the claims. Their pods start when the data is complete.")
    if denied := plan.with_action(RestoreAction.FORBIDDEN):
        session.warn(f"the restore lacks {len(denied)} of the objects, which you may not create")
    if displaced := displaced_claims(plan):
        listed = phrases.join_first([f"{key.namespace}/{key.name}" for key in displaced], 10)
        message = (
            f"the data of {listed} was not restored, because a newer claim has the same name:"
            " restore it beside that claim with --claim and --to-claim, or delete the claim and"
            " restore again"
        )
        raise ApiError(Reason.NOT_READY, message)


def _pending_objects(items: Iterable[RestoreItem]) -> Iterator[PendingObject]:
    from holdfast.api import codec
    from holdfast.api.kinds.table import declaration_of

    for item in items:
        if (kind := declaration_of(item.key.resource)) and kind.built:
            message, causes = codec.from_json(kind.message, item.tree)
            if not causes:
                yield PendingObject(kind, item.key.namespace, message)


async def wait_for_data(client: Client, keys: list[BulkKey], timeout_s: float) -> None:
    """Print the progress of claims until they are filled. 0 s means no limit. Raises ApiError."""
    from holdfast.api.features.backups.restore import data
    from holdfast.api.features.backups.restores import RestoreReason
    from holdfast.cli.features.backups import restore_output as output

    shown: dict[BulkKey, str] = {}
    async with StatusLine("waiting for the data") as status:

        def show(states: Mapping[BulkKey, ClaimProgress]) -> None:
            status.text(output.progress_text(states))
            for key, state in states.items():
                # The message of a running restore changes with its progress.
                step = state.reason if state.reason == RestoreReason.RESTORING else state.message
                is_notable = state != data.ClaimProgress() and state.reason not in data.UNSUCCESSFUL
                if is_notable and shown.get(key) != step:
                    shown[key] = step
                    status.echo(f"claim {key.namespace}/{key.name}: {state.message}")

        states = await data.wait_for_data(client, keys, timeout_s or None, show)
    pending = [key for key in keys if states[key].reason != RestoreReason.RESTORED]
    if pending:
        key = min(pending, key=lambda key: states[key].reason not in data.UNSUCCESSFUL)
        message = f"claim {key.namespace}/{key.name} does not have its data: {states[key].message}"
        if states[key].reason != RestoreReason.ABANDONED:
            message += " (the cluster keeps trying, and starts no pod with incomplete data)"
        raise ApiError(Reason.NOT_READY, message)
