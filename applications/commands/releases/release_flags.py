"""The flags that the commands which request a release have in common."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, NamedTuple, Self

import click

from holdfast.applications.commands.projects import value_flags
from holdfast.cli import waits
from holdfast.cli.input import pflag
from holdfast.cli.output import printer, reports
from holdfast.cli.output.printer import OutputFormat

MESSAGE_BYTES_MAX = 1024
"""The server's limit, which is checked here so that no build is in vain."""
_PLAN = "plan"
"""What --dry-run without a value stands for."""


class ChangeOptions(NamedTuple):
    """The flags of `change` and `deploy`."""

    timeout: float
    allow_detach: bool = False
    message: str = ""
    detach: bool = False
    dry_run: str = ""
    """The mode "client", which only reads, "server", or "" for a real release."""
    as_json: bool = False
    manifests: OutputFormat | None = None
    """The format in which to print the application's objects instead of the plan."""
    show_values: bool = False
    """Whether those objects include the Secrets."""
    remove_orphans: bool = False

    @classmethod
    def take(cls, flags: dict[str, Any]) -> Self:
        """Remove these options from the flags of a command, and return them."""
        return cls(**{name: flags.pop(name) for name in cls._fields if name in flags})

    @property
    def is_text(self) -> bool:
        """Whether standard output is for people."""
        return not self.as_json and self.manifests is None


def _check_message(_context: click.Context, _parameter: click.Parameter, text: str) -> str:
    data = text.encode(errors="replace")
    if len(data) > MESSAGE_BYTES_MAX:
        raise click.BadParameter(f"it may have at most {MESSAGE_BYTES_MAX} bytes")
    return data.decode().strip()


_allow_detach = click.option(
    "--allow-detach", is_flag=True, help="Let a service stop mounting a volume. Its data is kept."
)
timeout = waits.duration_option(
    "--timeout",
    default="5m",
    help="How long a release command and new pods may take, or 0 for no limit.",
)
_allow_host_removal = click.option(
    "--allow-host-removal", is_flag=True, help="Stop serving the hosts that are no longer named."
)
_force_conflicts = click.option(
    "--force-conflicts",
    is_flag=True,
    help="Replace the edits that contradict the description, instead of keeping them.",
)
_message = click.option(
    "-m",
    "--message",
    default="",
    callback=_check_message,
    help="Reason for the release, which `holdfast app releases` shows.",
)
_detach = click.option(
    "-d",
    "--detach",
    is_flag=True,
    help="Return once the release has begun. `holdfast app wait` waits for its result.",
)
_plain_dry_run = click.option(
    "--dry-run",
    is_flag=True,
    callback=lambda _context, _parameter, is_given: "server" if is_given else "",
    help="Print the plan, and change nothing.",
)


def description(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of a command that releases a description."""
    return _allow_detach(_allow_host_removal(_force_conflicts(value_flags.flags(function))))


def change(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of a command that changes a deployed application. See `ChangeOptions`."""
    return _allow_detach(timeout(_message(_detach(_plain_dry_run(reports.flag(function))))))


def deploy(function: Callable[..., None]) -> Callable[..., None]:
    """Add the flags of `description` and `change`, and pass the latter as the argument `release`.

    Its --dry-run and -o can also print manifests.
    """

    @description
    @click.option(
        "--remove-orphans", is_flag=True, help="Remove the services that are no longer named."
    )
    @timeout
    @_message
    @_detach
    @click.option(
        "--dry-run",
        type=pflag.OptionalChoice([_PLAN, "none", "client", "server"]),
        metavar="[client|server]",
        default="none",
        help="Print the plan, and change nothing. With a value, -o prints the manifests instead,"
        ' and "client" leaves out the server\'s checks.',
    )
    @printer.flag
    @click.option("--show-values", is_flag=True, help="Include the Secrets in the manifests of -o.")
    @functools.wraps(function)
    def with_options(*arguments: Any, output: OutputFormat, dry_run: str, **flags: Any) -> None:
        as_json = output.name == "json" and dry_run in ("none", _PLAN)
        options = ChangeOptions.take(flags)._replace(
            dry_run={"none": "", _PLAN: "server"}.get(dry_run, dry_run),
            as_json=as_json,
            manifests=None if as_json or output.table else output,
        )
        if options.manifests is None and options.show_values:
            raise click.UsageError("--show-values is for manifests: add --dry-run=client -o yaml")
        if options.manifests is not None and options.detach and not options.dry_run:
            raise click.UsageError("with --detach, the only output format is json")
        function(*arguments, release=options, **flags)

    return with_options
