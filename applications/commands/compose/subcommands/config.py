"""`holdfast compose config`, which prints the merged files and needs no cluster."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, TextIO

import click

from holdfast.api.describe.table import format_table
from holdfast.applications.commands.compose import invocation
from holdfast.applications.commands.projects import targets
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compose import references
from holdfast.applications.compose.errors import located
from holdfast.cli.session import WarningPrinter

if TYPE_CHECKING:
    from holdfast.applications.compose.projects import ComposeProject


@click.command("config")
@invocation.services_argument
@click.option("--format", "form", type=click.Choice(["yaml", "json"]), help="Output format.")
@click.option("--services", "only_services", is_flag=True, help="Print only the services.")
@click.option("--volumes", is_flag=True, help="Print only the volumes.")
@click.option("--networks", is_flag=True, help="Print only the networks.")
@click.option("--profiles", is_flag=True, help="Print only the profiles, also the inactive ones.")
@click.option("--images", is_flag=True, help="Print only the images.")
@click.option("--variables", is_flag=True, help="Print the variables that the files refer to.")
@click.option("--environment", is_flag=True, help="Print the variables of the shell and of .env.")
@click.option("-q", "--quiet", is_flag=True, help="Only check the files.")
@click.option(
    "-o",
    "--output",
    type=click.File("w", lazy=True),
    default="-",
    metavar="FILE",
    help="File to write instead of standard output.",
)
@targets.option
def command(
    services: Sequence[str], form: str | None, output: TextIO, *, quiet: bool, **listings: bool
) -> None:
    """Print the project as it is read: merged, with variables replaced, and in long form."""
    from holdfast.applications.compose import projects

    listing, *others = [name.removeprefix("only_") for name in listings if listings[name]] or [""]
    if others:
        raise click.UsageError(f"--{listing} and --{others[0]} cannot be used together")
    if listing == "variables":
        text = _variables_text(form)
    else:
        project = invocation.load()
        selected = project.select(services)
        if listing:
            text = _lines(_list(project, selected, listing))
        else:
            text = _dump(projects.escape_dollars(_model(project, selected)), form)
    if not quiet:
        click.echo(text, output, nl=False)


def _model(project: ComposeProject, selected: Sequence[str]) -> dict[str, object]:
    model = project.subset(selected)
    if invocation.group_flag("all_resources"):
        return project.model | {"services": model["services"]}
    return model


def _list(project: ComposeProject, selected: Sequence[str], listing: str) -> list[str]:
    from holdfast.applications.compose import processes

    if listing == "profiles":
        return sorted({p for each in project.services.values() for p in each.get("profiles", ())})
    if listing == "images":
        return [processes.image_name(project, name) for name in selected]
    if listing == "environment":
        return [f"{name}={value}" for name, value in sorted(project.environment.items())]
    section = _model(project, selected).get(listing, {})
    assert isinstance(section, dict)
    return sorted(section)


def _variables_text(form: str | None) -> str:
    """Return the listing of the variables to which the files refer.

    It does not load the project, which fails while a required variable has no value.
    """
    from holdfast.applications.compose import documents, loader

    options, files, trees = targets.load_options(), LocalFiles(), []
    if (outline := loader.outline(options, files, WarningPrinter().warn)) is None:
        raise loader.missing_file(options)
    for path in outline.paths:
        with located(path):
            trees += [each.tree for each in documents.parse(files.read(path))]
    with located(outline.source):
        found = references.find(trees)
    if form:
        return _dump({each.Name: each._asdict() for each in found}, form)
    rows = [[v.Name, str(v.Required).lower(), v.DefaultValue, v.PresenceValue] for v in found]
    return _lines(format_table(["NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"], rows))


def _dump(tree: dict[str, object], form: str | None) -> str:
    from holdfast.api import codec

    return json.dumps(tree, indent=2) + "\n" if form == "json" else codec.dump_yaml(tree)


def _lines(lines: Iterable[str]) -> str:
    return "".join(f"{line}\n" for line in lines)
