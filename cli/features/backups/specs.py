"""The flags that `backup create` and `backup schedule` share, and the BackupSpec that they give."""

from __future__ import annotations

import functools
import re
import shlex
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.backups import backups
from holdfast.api.objects.storage import claims
from holdfast.cli import completers, session
from holdfast.cli.waits import parse_whole_seconds

if TYPE_CHECKING:
    from collections.abc import Callable

    from holdfast.api.backups.v1.backups_pb2 import BackupSpec
    from holdfast.api.client import Client

_HOOK_FLAGS = ("before", "after", "selector", "container")
_FLAGS = ("repository", "namespaces", "exclude_claim", "max_pause", *_HOOK_FLAGS)
_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*\"""", re.DOTALL)


def seconds(_context: click.Context, _parameter: click.Parameter, text: str | None) -> int | None:
    """Parse the age at which backups are deleted, such as "30d". It must have a unit."""
    return None if text is None else parse_whole_seconds(text, needs_unit=True)


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags to a command, and pass them as the argument `spec`. It needs `target`."""

    @functools.wraps(function)
    def with_spec(*arguments: Any, **given: Any) -> None:
        values = {name: given.pop(name) for name in _FLAGS}
        try:
            spec = _build(values, given["target"].namespace_flag)
        except UnicodeError:
            raise click.UsageError("the arguments must be valid UTF-8") from None
        function(*arguments, spec=spec, **given)

    command: Callable[..., None] = with_spec
    for option in (
        click.option("-c", "--container", help="Container for --before and --after."),
        click.option(
            "-l", "--selector", help="Label selector of the pods for --before and --after."
        ),
        click.option("--after", help="Command to run in pods after their volumes are read."),
        click.option("--before", help="Command to run in pods before their volumes are read."),
        click.option(
            "--max-pause",
            type=parse_whole_seconds,
            metavar="TEXT",
            help="The longest pause of pods whose files change. Defaults to 30s; 0 never pauses.",
        ),
        click.option(
            "--exclude-claim",
            multiple=True,
            metavar="NAMESPACE/NAME",
            help="Claim whose data is left out. May be repeated.",
        ),
        click.option(
            "--namespaces",
            help="Namespaces to back up, separated by commas. Defaults to -n, or else to all.",
        ),
        click.option(
            "--repository",
            help="Repository to save to. Defaults to the only writable one.",
            shell_complete=completers.names_of(backups.REPOSITORIES),
        ),
    ):
        command = option(command)
    return command


def _build(values: dict[str, Any], namespace_flag: str | None) -> BackupSpec:
    from holdfast.api.backups.v1.backups_pb2 import BackupSpec
    from holdfast.cli.features.operations.operation import select_by_labels

    spec = BackupSpec(
        repository=values["repository"],
        excludedClaims=values["exclude_claim"],
        maxPauseSeconds=values["max_pause"],
    )
    if values["namespaces"] is not None and namespace_flag:
        raise click.UsageError("use either -n or --namespaces")
    if (namespaces := namespace_flag or values["namespaces"]) is not None:
        spec.namespaces.extend(namespaces.split(","))
    if all(values[name] is None for name in _HOOK_FLAGS):
        return spec
    if not (values["selector"] and (values["before"] or values["after"])):
        raise click.UsageError("a hook needs --selector, and --before or --after")
    if len(spec.namespaces) != 1:
        raise click.UsageError("a hook needs exactly one namespace; for more, write a manifest")
    hook = spec.hooks.add(name="hook", container=values["container"])
    select_by_labels(hook.selector, values["selector"])
    for stage in ("before", "after"):
        getattr(hook, stage).extend(split_command(f"--{stage}", values[stage] or ""))
    return spec


def split_command(flag: str, text: str) -> list[str]:
    """Return the arguments of a hook's command. Raises click.UsageError if it needs a shell."""
    try:
        arguments = shlex.split(text)
    except ValueError as error:
        raise click.UsageError(f"{flag}: {str(error).lower()}") from None
    if operator := re.search(r"[;&|<>\n]+", _QUOTED.sub("", text).strip()):
        raise click.UsageError(
            f"{flag} runs without a shell, so {operator[0]!r} would not work:"
            f" give it the command {shlex.join(('sh', '-ec', text))}"
        )
    return arguments


async def choose_repository(client: Client, spec: BackupSpec) -> None:
    """Fill in the repository if there is only one, or check the given one. Raises ApiError."""
    try:
        repositories = (await client.list(backups.REPOSITORIES)).objects
    except ApiError as error:
        if error.reason is Reason.FORBIDDEN and spec.repository:
            return
        raise
    writable = [item.metadata.name for item in repositories if not item.spec.readOnly]
    if not writable:
        message = "there is no writable repository: add one with `holdfast backup repository add`"
        raise ApiError(Reason.BAD_REQUEST, message)
    if not spec.repository and len(writable) == 1:
        spec.repository = writable[0]
    if spec.repository not in writable:
        message = f"give --repository with one of the writable repositories: {', '.join(writable)}"
        raise ApiError(Reason.BAD_REQUEST, message)


async def warn_of_missing_namespaces(client: Client, spec: BackupSpec) -> None:
    """Warn now of a misspelled namespace, which would fail the schedule's first backup."""
    for name in spec.namespaces:
        if await _is_missing(client, "namespaces", name, ""):
            session.warn(f'the namespace "{name}" does not exist, so the backups will fail')


async def warn_of_missing_claims(client: Client, spec: BackupSpec) -> None:
    """Warn of a misspelled excluded claim, because the claim that was meant would be saved."""
    for claim in spec.excludedClaims:
        namespace, _, name = claim.partition("/")
        if await _is_missing(client, claims.CLAIMS, name, namespace):
            session.warn(f"the excluded claim {claim} does not exist")


async def _is_missing(client: Client, resource: str, name: str, namespace: str) -> bool:
    try:
        await client.get(resource, name, namespace)
    except ApiError as error:  # The write has succeeded, so no error here may fail the command.
        return error.reason is Reason.NOT_FOUND
    return False
