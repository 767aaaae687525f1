"""`holdfast restore`: brings back objects and volume data from a backup in a repository."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import kinds
from holdfast.api.bulk.pending_references import PendingObject, correct_warnings
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups.restore.objects import RestoreScope
from holdfast.api.values import names
from holdfast.cli import confirmation, session, shared_flags
from holdfast.cli.features.backups import repositories
from holdfast.cli.progress import StatusLine
from holdfast.cli.waits import duration_option
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.api.bulk.batching import BulkKey
    from holdfast.api.client import Client
    from holdfast.api.features.backups.restore.choice import RestoreSources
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
    source_cluster: str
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
    replace_data: bool
    reuse_volumes: bool
    dry_run: bool
    yes: bool
    verbose: bool
    wait: bool
    timeout: float


@click.command("restore")
@click.argument("backup", required=False)
@click.option("--schedule", metavar="NAME", help="Restore only from this schedule's backups.")
@click.option(
    "--from", "url", metavar="URL", help="Add this repository, read-only, and restore from it."
)
@click.option(
    "--repository",
    metavar="NAME",
    help="Restore only from this repository. With --from, the name to give it.",
)
@click.option(
    "--source-cluster",
    metavar="ID",
    default="",
    help="Restore only from this cluster's backups. Without it, the error lists the IDs.",
)
@repositories.credential_flags
@click.option("--namespaces", metavar="A,B", help="Restore only these namespaces.")
@click.option("--to-namespace", metavar="NAME", help="Restore one namespace under this name.")
@click.option(
    "--as-replacement",
    is_flag=True,
    help="Take the place of an original that no longer runs: resume a cluster's backups, or with"
    " --to-namespace, take over a namespace's hosts, ports and Jobs.",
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
    "--replace-data",
    is_flag=True,
    help="Give existing claims new volumes with the backup's data, and restart their pods.",
)
@click.option(
    "--reuse-volumes",
    is_flag=True,
    help="Bind claims to their old CSI, NFS or static volumes, and leave the data there as it is.",
)
@click.option("--dry-run", is_flag=True, help="Only print the plan.")
@confirmation.yes_flag
@click.option("-v", "--verbose", is_flag=True, help="Name every object in the plan.")
@click.option("--wait/--no-wait", default=True, help="Wait until the claims have their data.")
@duration_option(
    "--timeout", default="0s", help="How long to wait for the data. 0s means no limit."
)
@session.flags
def command(target: ClusterTarget, **given: Any) -> None:
    """Restore objects and volume data from a backup.

    Restores all that BACKUP holds, the namespace given with -n, or one claim. Without BACKUP, each
    namespace gets its newest good backup. It prints a plan and asks first, and leaves existing
    objects alone. If it is interrupted, run it again. For a file from `backup save`, use `holdfast
    backup restore`.
    """
    flags = _Flags(**given)
    _check_combination(target, flags)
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
        replaces_data=flags.replace_data,
    )
    secret = {} if flags.url is None else repositories.secret_data(flags.url, flags.credentials)
    session.run(target, lambda client: _restore(client, flags, scope, secret), MANAGER)


def _check_combination(target: ClusterTarget, flags: _Flags) -> None:
    if flags.backup and (flags.schedule or flags.source_cluster):
        other = "--schedule" if flags.schedule else "--source-cluster"
        raise click.UsageError(f"give either BACKUP or {other}")
    if not (flags.backup or flags.schedule or flags.url or flags.repository):
        raise click.UsageError("name a backup, or give --schedule, --repository or --from")
    if flags.url is None and flags.credentials != repositories.CredentialFiles():
        raise click.UsageError("the flags for credentials need --from")
    if flags.to_claim is not None and flags.claim is None:
        raise click.UsageError("--to-claim needs --claim")
    if flags.claim is not None and flags.reuse_volumes:
        raise click.UsageError("--reuse-volumes cannot be used with --claim")
    if flags.replace_data and flags.reuse_volumes:
        raise click.UsageError("give either --replace-data or --reuse-volumes")
    is_part = flags.namespaces or target.namespace_flag or flags.only
    if flags.as_replacement and (flags.claim or (is_part and flags.to_namespace is None)):
        raise click.UsageError(
            "--as-replacement needs --to-namespace, without --claim, or the whole cluster"
        )
    if flags.allow_egress and (flags.to_namespace is None or flags.claim is not None):
        raise click.UsageError("--allow-egress needs --to-namespace, without --claim")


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
    from holdfast.cli.features.backups import restore_checks, restore_steps, resume

    repository, is_added = await _open_repository(client, flags, secret_data)
    is_confirmed = False
    try:
        sources = await _find_sources(client, flags, repository, scope)
        async with StatusLine(f"reading backup {sources.main.metadata.name}"):
            sources, plan = await _plan(client, sources, scope, or_earlier=flags.or_earlier)
            await restore_steps.check(client, plan)
            warnings = await restore_checks.warnings(client, sources, scope, plan)
        is_confirmed = _confirm(sources, plan, warnings, flags)
    finally:
        if is_added and not is_confirmed:
            await repositories.remove(client, repository)
    if not is_confirmed:
        return
    await restore_steps.remove_replaced_claims(client, plan)
    await carry_out(client, plan, waits=flags.wait, timeout_s=flags.timeout)
    if flags.as_replacement and not scope.namespaces:
        await resume.resume(client, unlock=sources.main.spec.repository)
    else:
        restore_steps.point_to_resumption(plan, scope)
    restore_steps.report_kept_claims(plan)


async def _plan(
    client: Client, sources: RestoreSources, scope: RestoreScope, *, or_earlier: bool
) -> tuple[RestoreSources, RestorePlan]:
    """Return the backups to restore, and their plan."""
    from holdfast.api.features.backups.client import list_backups
    from holdfast.api.features.backups.restore import choice, reading

    if not or_earlier:
        return sources, await reading.plan_from(client, sources, scope)
    wanted, problem = set(scope.namespaces), ""
    available = (item for item in await list_backups(client) if wanted <= {*item.status.namespaces})
    candidates = choice.going_back(available, sources.main)[:SEARCHED_MAX]
    for backup in candidates:
        try:
            return choice.RestoreSources(backup), await reading.make_plan(client, backup, scope)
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
    import hashlib

    if flags.url is None:
        return flags.repository or "", False
    existing = await repositories.find(client, flags.url)
    name = existing.metadata.name if existing else ""
    digest = hashlib.sha256(flags.url.encode()).hexdigest()[:8]
    name = flags.repository or name or f"restore-{digest}"
    read_only = existing is None or existing.spec.readOnly
    await repositories.add(client, name, flags.url, secret_data, read_only=read_only)
    return name, existing is None


async def _find_sources(
    client: Client, flags: _Flags, repository: str, scope: RestoreScope
) -> RestoreSources:
    from holdfast.api.features.backups import backups
    from holdfast.api.features.backups.client import list_backups
    from holdfast.api.features.backups.restore import choice

    available = await list_backups(client, flags.backup or "")
    if not flags.backup:
        sources = choice.for_each_namespace(
            available,
            repository=repository,
            schedule=flags.schedule or "",
            cluster=flags.source_cluster,
            namespaces=scope.namespaces,
        )
        if scope.claim is None:
            return sources
        (namespace,) = scope.namespaces
        with_files = choice.newest_of_claim(sources.earlier, namespace, scope.claim[0])
        return choice.RestoreSources(with_files or sources.main)
    backup = next((item for item in available if repository in ("", item.spec.repository)), None)
    if backup is None:
        hint = "`holdfast backup list` shows those you may read"
        if await asyncio.to_thread(os.path.isfile, flags.backup):
            hint = "for a file from `backup save`, use `holdfast backup restore`"
        raise ApiError(Reason.NOT_FOUND, f'backup "{flags.backup}" not found: {hint}')
    if reason := backups.unreadable_reason(backup):
        raise ApiError(Reason.BAD_REQUEST, reason)
    return choice.RestoreSources(backup)


def _confirm(
    sources: RestoreSources, plan: RestorePlan, warnings: list[str], flags: _Flags
) -> bool:
    """Print the plan, and return whether to carry it out."""
    from holdfast.api.features.backups.restore.plan import WRITES
    from holdfast.cli.features.backups import restore_output as output

    title, *lines = output.plan_lines(sources.main, plan, verbose=flags.verbose)
    click.echo("\n".join((title, *output.source_lines(sources), *lines)))
    for warning in warnings:
        session.warn(warning)
    if flags.dry_run:
        return False
    if plan.with_action(*WRITES):
        confirmation.confirm("Restore?", yes=flags.yes, action="carry out this plan")
    return True


async def carry_out(client: Client, plan: RestorePlan, *, waits: bool, timeout_s: float) -> None:
    """Write a plan's objects, and print the progress. 0 s means no limit. Raises ApiError."""
    from holdfast.api.features.backups.restore.plan import WRITES, RestoreAction, displaced_claims
    from holdfast.api.features.backups.restore.runner import RestoreRunner
    from holdfast.cli.features.backups import restore_output as output
    from holdfast.cli.features.backups import restore_steps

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
            " run this command again"
        )
        raise ApiError(Reason.NOT_READY, message)
    await restore_steps.restart_stateful_sets(client, plan)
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
            " add --replace-data, or restore it beside that claim with --claim and --to-claim"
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
