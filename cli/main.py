"""Entry point of the `holdfast` command, with the table of its subcommands.

A subcommand's module is imported only when it runs, so `holdfast get pods` loads only what `get`
needs. An ApiError or a click error ends as a message on standard error and an exit code (see
`cli.failures`), never as a traceback.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import importlib
import os
import sys
from collections.abc import Sequence
from functools import cache
from typing import TYPE_CHECKING, Any, NoReturn

import click

from holdfast.api.feature_table import register_features
from holdfast.cli import (
    client_only,
    help_sections,
    programs,
    session,
)
from holdfast.cli.extensions import CommandTable, ExtensibleCommand
from holdfast.cli.input import pflag
from holdfast.cli.input.extension_source import ExtensionSource
from holdfast.cli.output import terminal_guard
from holdfast.cli.program_table import PROGRAMS

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

_COMMANDS: CommandTable = {
    "annotate": ("holdfast.cli.commands.label:annotate", "Set or remove annotations."),
    "api-resources": (
        "holdfast.cli.commands.api_resources",
        "List the supported API resources.",
    ),
    "apply": ("holdfast.cli.commands.apply", "Apply a configuration from files to resources."),
    "attach": ("holdfast.cli.commands.attach", "Attach to the main process of a container."),
    "auth": ("holdfast.cli.commands.auth", "Inspect authorization."),
    "autoscale": ("holdfast.cli.commands.autoscale", "Create an autoscaler for a workload."),
    "certificate": (
        "holdfast.cli.commands.certificate",
        "Approve, deny or revoke certificates.",
    ),
    "check": ("holdfast.cli.commands.check", "Check this machine and the cluster for problems."),
    "cluster": (
        "holdfast.cli.commands.cluster",
        "Show the cluster's status, or rotate its encryption key.",
    ),
    "completion": (
        "holdfast.cli.commands.completion",
        "Print shell completion for bash, zsh or fish.",
    ),
    "config": ("holdfast.cli.commands.config", "View and modify kubeconfig files."),
    "cordon": ("holdfast.cli.commands.cordon:cordon", "Mark a node as unschedulable."),
    "cost": ("holdfast.cli.commands.cost", "Show what pods cost, and their unused requests."),
    "cp": ("holdfast.cli.commands.cp", "Copy files to and from containers."),
    "create": ("holdfast.cli.commands.create", "Create resources from files or flags."),
    "dashboard": ("holdfast.cli.commands.dashboard", "Print a login link to the web dashboard."),
    "debug": (
        "holdfast.cli.commands.debug",
        "Create debugging containers for pods and nodes.",
    ),
    "delete": ("holdfast.cli.commands.delete", "Delete resources."),
    "describe": (
        "holdfast.cli.commands.describe",
        "Show the details and events of resources.",
    ),
    "diff": ("holdfast.cli.commands.diff", "Show what apply would change."),
    "down": (
        "holdfast.cli.commands.down",
        "Stop the cluster on this machine; with --purge, remove it.",
    ),
    "drain": ("holdfast.cli.commands.drain", "Cordon a node and evict its pods."),
    "edit": ("holdfast.cli.commands.edit", "Edit a resource in your editor."),
    "events": ("holdfast.cli.commands.events", "List events."),
    "exec": ("holdfast.cli.commands.exec", "Run a command in a container."),
    "explain": (
        "holdfast.cli.commands.explain",
        "Show the documentation of a resource's fields.",
    ),
    "expose": ("holdfast.cli.commands.expose", "Create a Service for a workload."),
    "get": ("holdfast.cli.commands.get", "Display resources."),
    "image": (
        "holdfast.cli.commands.image",
        "Push or import images, or manage this machine's.",
    ),
    "label": ("holdfast.cli.commands.label:label", "Set or remove labels."),
    "logs": ("holdfast.cli.commands.logs", "Print the logs of containers."),
    "member": ("holdfast.cli.commands.member", "Manage the control nodes."),
    "patch": ("holdfast.cli.commands.patch", "Update fields of a resource."),
    "plan": (
        "holdfast.cli.commands.plan",
        "Show what apply would change, and its effects on pods.",
    ),
    "port-forward": ("holdfast.cli.commands.port_forward", "Forward local ports to a pod."),
    "rebalance": ("holdfast.cli.commands.rebalance", "Move pods to even out the load on nodes."),
    "recover": (
        "holdfast.cli.commands.recover",
        "Recover a cluster that lost most of its control nodes.",
    ),
    "replace": ("holdfast.cli.commands.replace", "Replace resources from files."),
    "rollout": ("holdfast.cli.commands.rollout", "Manage the rollout of a workload."),
    "run": ("holdfast.cli.commands.run", "Run an image in a new pod."),
    "scale": ("holdfast.cli.commands.scale", "Set the number of replicas."),
    "set": ("holdfast.cli.commands.set", "Change images, environment or resources."),
    "store": (
        "holdfast.cli.commands.store",
        "Move the cluster's state between the embedded store and etcd.",
    ),
    "taint": ("holdfast.cli.commands.taint", "Set or remove taints of nodes."),
    "token": ("holdfast.cli.commands.token", "Create, list and revoke join tokens."),
    "uncordon": ("holdfast.cli.commands.cordon:uncordon", "Mark a node as schedulable again."),
    "up": ("holdfast.cli.commands.up", "Start a cluster on this machine."),
    "version": ("holdfast.cli.commands.version", "Print the client and server versions."),
    "wait": ("holdfast.cli.commands.wait", "Wait for a condition on resources."),
    "why": (
        "holdfast.cli.commands.why",
        "Explain why an object is not working, and suggest fixes.",
    ),
}


@cache
def all_commands() -> CommandTable:
    """Add the features' commands to the table, and return it."""
    return register_features("cli", "commands", _COMMANDS)


class LazyCommandGroup(click.Group):
    """The root command group. It imports subcommands on demand and reports their errors."""

    def list_commands(self, ctx: click.Context) -> list[str]:  # noqa: ARG002
        """Return the sorted names of all commands, including the long-running `PROGRAMS`."""
        return sorted(_summaries())

    def get_command(self, ctx: click.Context, name: str) -> click.Command | None:
        """Import and return a command, or return None if there is none of that name."""
        if name in PROGRAMS:
            return programs.command(name)
        if name not in _COMMANDS and name not in all_commands():
            return None
        if name in client_only.LEFT_OUT_COMMANDS and client_only.is_client_only():
            if ctx.resilient_parsing:  # The shell asks for completions.
                return None
            raise click.ClickException(client_only.missing_part_message(f"`holdfast {name}`"))
        path, _, attribute = _COMMANDS[name][0].partition(":")
        module = importlib.import_module(path)
        command: click.Command = getattr(module, attribute or "command")
        if isinstance(command, ExtensibleCommand):
            command.extend()
        return command

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:  # noqa: ARG002
        """Write the list of commands without importing any of them."""
        summaries = _summaries()
        for title, names in help_sections.group(summaries).items():
            with formatter.section(title):
                formatter.write_dl([(name, summaries[name]) for name in names])

    def shell_complete(
        self,
        ctx: click.Context,  # noqa: ARG002
        incomplete: str,
    ) -> list[CompletionItem]:
        """Complete a command name without importing any command."""
        from click.shell_completion import CompletionItem

        return [
            CompletionItem(name, help=text)
            for name, text in sorted(_summaries().items())
            if name.startswith(incomplete)
        ]

    def main(self, args: Sequence[str] | None = None, *_: Any, **__: Any) -> NoReturn:
        """Run one command line and exit with its exit code."""
        with terminal_guard.installed():
            sys.exit(self._run_command_line(sys.argv[1:] if args is None else args))

    def _run_command_line(self, args: Sequence[str]) -> int:
        """Run one command line, print any error, and return the exit code."""
        from holdfast.api.errors import ApiError
        from holdfast.cli import failures

        try:
            _check_text(args)
            code = super().main(
                pflag.normalize(self, args), prog_name="holdfast", standalone_mode=False
            )
        except click.exceptions.NoArgsIsHelpError as error:
            click.echo(error.format_message())
            return 0
        except click.UsageError as error:
            failures.print_error(error.format_message())
            if error.ctx is not None:
                click.echo(f"See `{error.ctx.command_path} --help`.", err=True)
            return failures.EXIT_USAGE
        except click.ClickException as error:
            failures.print_error(error.format_message())
            return failures.EXIT_FAILURE
        except ApiError as error:
            failures.print_error(error.message)
            return failures.EXIT_FAILURE
        except ModuleNotFoundError:  # Such as cryptography, to renew an administrator's key.
            if not client_only.is_client_only():
                raise
            failures.print_error(client_only.missing_part_message())
            return failures.EXIT_FAILURE
        except click.Abort:
            return failures.EXIT_INTERRUPTED
        except BrokenPipeError:  # For example `| head`. Discard what is still buffered.
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
            return failures.EXIT_BROKEN_PIPE
        except OSError as error:  # Standard output cannot be written, such as on a full disk.
            failures.print_error(error.strerror or str(error))
            return failures.EXIT_FAILURE
        return code if isinstance(code, int) else 0


def _check_text(args: Sequence[str]) -> None:
    """Raise click.UsageError if an argument is not valid UTF-8."""
    for word in args:
        if not word.isprintable() and any("\ud800" <= letter <= "\udfff" for letter in word):
            raise click.UsageError(f"{word!a} is not UTF-8 text")


def _summaries() -> dict[str, str]:
    verbs = {name: text for name, (_module, text) in all_commands().items() if text}
    return verbs | {name: program.summary for name, program in PROGRAMS.items()}


def _print_version(context: click.Context, _option: click.Parameter, is_given: bool) -> None:
    if is_given and not context.resilient_parsing:
        from holdfast.api import build_info

        click.echo(f"holdfast {build_info.version()}")
        context.exit()


@click.command(
    cls=LazyCommandGroup,
    context_settings={
        "help_option_names": ["-h", "--help"],
        "obj": ExtensionSource(session.fetch_extensions),
    },
    no_args_is_help=True,
)
@session.options
@click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_version,
    help="Print the client's version.",
)
def cli(**_options: str | None) -> None:
    """Holdfast runs containers across many machines. Start a local cluster with `holdfast up`."""


def main() -> None:
    """Run the `holdfast` script. This changes and ends the process, unlike `cli.main`."""
    exit_codes: list[int] = []
    atexit.register(_exit_quickly, exit_codes)  # This runs after the handlers that follow it.
    try:
        cli.main()
    except SystemExit as end:
        exit_codes += [end.code] if isinstance(end.code, int) else []
        raise
    finally:
        gc.freeze()  # Otherwise Python collects every module as it exits, for a sixth of the time.


def _exit_quickly(exit_codes: list[int]) -> None:
    """End the process without freeing its modules. Python itself handles any unusual exit."""
    with contextlib.suppress(OSError, ValueError, AttributeError, IndexError):
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(exit_codes[0])


if __name__ == "__main__":
    main()
