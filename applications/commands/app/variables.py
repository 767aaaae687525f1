"""`holdfast app variables`, `set` and `unset`."""

from __future__ import annotations

import functools
import os
import sys
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.applications.commands.app.selection import (
    changing_application,
    service_flag,
    services_flag,
    with_application,
)
from holdfast.applications.commands.projects import completers
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.compose import env_files
from holdfast.applications.compose.errors import located
from holdfast.applications.compose.loader import STDIN
from holdfast.applications.compose.variables import decode
from holdfast.applications.model import overrides, ownership
from holdfast.applications.operations import variables
from holdfast.cli import session
from holdfast.cli.output import reports
from holdfast.system.text import phrases

if TYPE_CHECKING:
    from holdfast.applications.operations.client import ApplicationClient

_NAMED_MAX = 5
_stage = click.option(
    "--stage", is_flag=True, help="Only store the change. The next deploy or change releases it."
)


@click.command("variables")
@click.argument("key", required=False, shell_complete=completers.variables)
@service_flag
@click.option("--stored", is_flag=True, help="List the stored variables, with the staged ones.")
@click.option("--show-values", is_flag=True, help="Print the values too, as an env file.")
@reports.flag
@with_application
async def list_variables(
    application: ApplicationClient,
    key: str | None,
    service: str,
    *,
    stored: bool,
    show_values: bool,
    as_json: bool,
) -> None:
    """List the variables of a service, or print the value of KEY.

    Without --service, that is the stored value, even if it is only staged.
    """
    if stored and service:
        raise click.UsageError("stored variables belong to no service: omit --service or --stored")
    store = await variables.read_stored(application)
    is_new = store.previous is None and bool(store.values) and not service
    is_store = stored or is_new or (key in store.values and not service)
    found = store.values if is_store else await _variables_of(application, service)
    if key is not None and key not in found:
        raise ApiError(Reason.NOT_FOUND, f"the variable {key} is not set")
    names = sorted(found) if key is None else [key]
    if as_json:
        staged = store.staged
        shows = show_values or key is not None
        reports.print_items(
            [
                {"name": name, "stored": name in store.values, "staged": name in staged}
                | ({"value": found[name].decode(errors="replace")} if shows else {})
                for name in names
            ]
        )
    elif key is not None:
        click.echo(found[key])
    else:
        for name in names:
            click.echo(env_files.format_line(name, found[name]) if show_values else name)
        if others := sorted(store.values.keys() - found.keys()):
            click.echo(f"Also stored: {_listed(others)}. --stored lists them.", err=True)
        if store.staged and store.previous is not None:
            click.echo(f"Staged: {_listed(store.staged)}. {_release_advice(application)}", err=True)


async def _variables_of(application: ApplicationClient, service: str) -> Mapping[str, bytes]:
    from holdfast.applications.operations import running_variables

    name = overrides.find_service((await application.running()).status.spec, service).name
    if (found := (await running_variables.read(application)).get(name)) is not None:
        return found
    # The variables of a service that was removed are kept for its next deploy.
    key = ownership.variables_key(application.identity, name)
    secret = (await application.secrets([key[1]])).get(key[1])
    return {} if secret is None else dict(secret.data)


@click.command("set")
@click.argument(
    "assignments", metavar="[KEY[=VALUE]...]", nargs=-1, shell_complete=completers.variables
)
@click.option(
    "--env-file",
    type=click.Path(allow_dash=True),
    help="File of KEY=VALUE lines, or - for standard input.",
)
@click.option(
    "--from-file",
    "files",
    metavar="KEY=PATH",
    multiple=True,
    help="Variable whose value is the exact contents of a file. May be repeated.",
)
@click.option(
    "--generate",
    "generated",
    metavar="KEY",
    multiple=True,
    help="Variable that gets a random value. A stored one needs --stage. May be repeated.",
)
@_stage
@click.option("--apply", is_flag=True, help="Release the staged variables, and set no others.")
@services_flag
@release_flags.change
@functools.partial(changing_application, may_be_new=True)
async def set_variables(
    application: ApplicationClient,
    assignments: Sequence[str],
    env_file: str | None,
    files: Sequence[str],
    generated: Sequence[str],
    *,
    apply: bool,
    **flags: Any,
) -> None:
    """Store variables in the cluster, and release the application with them.

    A stored variable fills ${KEY} in the Compose file, and replaces KEY of an env file. If nothing
    refers to it, the services that run your own code get it. It can be set before the first deploy.

    For a KEY without a value, it asks for one or reads standard input, which keeps a secret out of
    your shell's history.
    """
    from holdfast.applications.commands.releases import following
    from holdfast.applications.commands.releases.following import ChangeOptions

    is_given = bool(assignments or env_file or files or generated)
    if apply and (is_given or flags["stage"] or flags["services"]):
        raise click.UsageError("--apply takes no variables, no --stage and no --service")
    if apply:
        del flags["stage"], flags["services"]
        request = await variables.releasing_staged(application)
        await following.change(application, request, ChangeOptions(**flags))
        return
    values = _read_values(assignments, env_file, files, generated)
    if not values:
        hint = "; --apply releases what is staged" * flags["stage"]
        raise click.UsageError(f"name a variable, such as DEBUG=0, or give --env-file{hint}")
    if application.stored is None and not flags["stage"]:
        await _check_not_mistyped(application)
    if generated and not flags["stage"]:
        await _check_not_stored(application, generated)
    await _change(application, values, **flags)


async def _check_not_mistyped(application: ApplicationClient) -> None:
    """Refuse to take an unknown name of -a for a new application, if the namespace has others."""
    from holdfast.applications.operations import client as applications

    if not click.get_current_context().params["app_name"]:
        return
    found = await applications.find_all(application.client, application.namespace)
    if found and all(each.name != application.name for each in found):
        raise ApiError(
            Reason.NOT_FOUND,
            f'the namespace "{application.namespace}" has no application "{application.name}", only'
            f" {_listed([each.name for each in found])}. For a new one, add --stage",
        )


async def _check_not_stored(application: ApplicationClient, generated: Sequence[str]) -> None:
    """Refuse to replace a password by accident, such as when a setup script runs again."""
    if existing := sorted((await variables.read_stored(application)).values.keys() & generated):
        raise ApiError(
            Reason.ALREADY_EXISTS,
            f"{existing[0]} already has a value, which a database would go on expecting. To"
            " replace it, add --stage, give the new value to whatever checks it, and then deploy",
        )


def _read_values(
    assignments: Sequence[str], env_file: str | None, files: Sequence[str], generated: Sequence[str]
) -> dict[str, bytes]:
    """Return the values that the flags of `set` give. The others replace those of `env_file`."""
    parsed, paths = ([text.partition("=") for text in each] for each in (assignments, files))
    if not all(name and path for name, _, path in paths):
        raise click.UsageError("--from-file takes KEY=PATH")
    names = [*(name for name, _, _ in (*parsed, *paths)), *generated]
    overrides.check_names(names)
    if repeated := [name for name in generated if names.count(name) > 1]:
        raise click.UsageError(f"{repeated[0]} is named twice")
    piped = 0 if sys.stdin.isatty() else sum(not equals for _, equals, _ in parsed)
    if piped + [env_file, *(path for _, _, path in paths)].count(STDIN) > 1:
        raise click.UsageError("standard input can give only one value, or one --env-file")
    values: dict[str, bytes] = {}
    if env_file:
        data = LocalFiles().read(env_file)
        with located(env_file):
            values |= env_files.parse(decode(data), os.environ, {}, session.warn)
    values |= {name: LocalFiles().read(path) for name, _, path in paths}
    values |= {name: os.fsencode(text) if equals else _ask(name) for name, equals, text in parsed}
    if unfit := [name for name, value in values.items() if b"\0" in value]:
        raise click.UsageError(f"the value of {unfit[0]} has a zero byte, which no variable can")
    return values | {name: variables.generate() for name in generated}


def _ask(name: str) -> bytes:
    if sys.stdin.isatty():
        return os.fsencode(click.prompt(name, hide_input=True, err=True))
    # A command in a pipe that has failed prints nothing, which must not blank the value.
    if not (value := LocalFiles().read(STDIN).removesuffix(b"\n").removesuffix(b"\r")):
        raise click.UsageError(
            f"standard input has no value for {name}. For an empty one, write {name}="
        )
    return value


@click.command("unset")
@click.argument(
    "keys", metavar="KEY...", nargs=-1, required=True, shell_complete=completers.variables
)
@_stage
@services_flag
@release_flags.change
@changing_application
async def unset_variables(
    application: ApplicationClient, keys: Sequence[str], **flags: Any
) -> None:
    """Remove variables, and release the application without them.

    With --stage, the next deploy can take them from the shell or from a file again.
    """
    await _change(application, dict.fromkeys(keys), **flags)


async def _change(
    application: ApplicationClient,
    values: Mapping[str, bytes | None],
    services: Sequence[str],
    *,
    stage: bool,
    **flags: Any,
) -> None:
    from holdfast.applications.commands.releases import following
    from holdfast.applications.commands.releases.following import ChangeOptions

    options = ChangeOptions(**flags)
    dry_run = bool(options.dry_run)
    request = await variables.change(application, values, services, stages=stage, dry_run=dry_run)
    if request is not None:
        await following.change(application, request, options)
        return
    names = sorted(values)
    if options.as_json:
        reports.print_json({"staged": names, "dryRun": dry_run})
    elif dry_run:
        click.echo(f"This would stage {_listed(names)}.")
    elif application.stored is None:
        verb = "Removed" if None in values.values() else "Stored"
        click.echo(f"{verb} {_listed(names)}, for the first deploy.")
    else:
        subject = "the removal of " * (None in values.values()) + _listed(names)
        click.echo(f"Staged {subject}. {_release_advice(application)}")


def _release_advice(application: ApplicationClient) -> str:
    command = f"holdfast app set --apply {application.flags}"
    return f"The next deploy or change releases that, or:\n  {command}"


def _listed(names: Sequence[str]) -> str:
    return phrases.join_first(names, _NAMED_MAX)
