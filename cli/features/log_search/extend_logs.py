"""Adds --search and --grep to `holdfast logs`."""

from __future__ import annotations

from typing import Any

import click

from holdfast.cli import session
from holdfast.cli.commands import logs
from holdfast.cli.extensions import ExtensibleCommand
from holdfast.cli.session import ClusterTarget


def register(command: ExtensibleCommand) -> None:
    """Add the options."""
    command.add_options(
        click.Option(
            ["--search"],
            is_flag=True,
            help="Merge by time the logs of all selected pods, including deleted pods "
            "and previous runs.",
        ),
        click.Option(
            ["--grep"],
            metavar="PATTERN",
            help="Print only the lines that match this regular expression (RE2). Implies --search.",
        ),
        click.Option(
            ["-i", "--ignore-case"], is_flag=True, help="Ignore case in the pattern of --grep."
        ),
        after="prefix",
    )
    command.add_help(
        "With --grep or --search, search all nodes for the logs of POD, TYPE/NAME, -l SELECTOR or "
        "else the whole namespace. Each line is prefixed with its pod, and -f also follows new "
        "pods."
    )
    command.variants.insert(0, _search)  # It is asked last, because it takes any TYPE/NAME.


def _search(target: ClusterTarget, opts: dict[str, Any]) -> bool:
    if opts["ignore_case"] and opts["grep"] is None:
        raise click.UsageError("--ignore-case needs --grep")
    if not opts["search"] and opts["grep"] is None:
        return False
    from holdfast.cli.features.log_search import search

    if opts["previous"]:
        raise click.UsageError("--previous cannot be used in a search, which includes all runs")
    logs.normalize_options(opts["container_word"], opts)
    request = search.build_request(opts["word"], target.namespace, opts)
    session.run(target, lambda client: search.print_matches(client, request, opts))
    return True
