"""`holdfast api-resources`: list the built-in and custom resource types.

Kubernetes kinds that Holdfast knows but does not implement (`Kind.built` is false) are listed only
with --all.
"""

from __future__ import annotations

import click

from holdfast.api import kinds
from holdfast.api.describe.table import format_table
from holdfast.cli.input import discovery
from holdfast.cli.output import reports


@click.command("api-resources")
@click.option(
    "--namespaced",
    type=bool,
    is_flag=False,
    flag_value=True,
    default=None,
    help="List only namespaced resources, or with =false only cluster-scoped ones.",
)
@click.option(
    "--api-group", help="List only the resources in this API group. '' is the core group."
)
@click.option(
    "--all", "everything", is_flag=True, help="Also list resources that are not supported."
)
@click.option(
    "--sort-by",
    type=click.Choice(["name", "kind"]),
    help="Sort by this field. By default, the most common resources come first.",
)
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
@click.option(
    "-o",
    "--output",
    type=click.Choice(["wide", "name", "json"]),
    help='Output format. "wide" adds the verbs.',
)
def command(
    namespaced: bool | None,
    api_group: str | None,
    everything: bool,
    sort_by: str | None,
    no_headers: bool,
    output: str | None,
) -> None:
    """List the supported API resources."""
    # A CRD may serve several versions. Keep only the first kind of each resource.
    custom_kinds = {kind.resource: kind for kind in reversed(discovery.fetch_custom_kinds())}
    selected = [
        kind
        for kind in (*kinds.all_kinds(), *reversed(custom_kinds.values()))
        if (everything or kind.built)
        and (namespaced is None or kind.namespaced == namespaced)
        and (api_group is None or kind.group == api_group)
    ]
    if sort_by:
        selected.sort(key=lambda kind: kind.plural if sort_by == "name" else kind.kind)
    if output == "name":
        click.echo("\n".join(kind.resource for kind in selected))
        return
    if output == "json":
        reports.print_items([*map(_to_json, selected)])
        return
    header = ["NAME", "SHORTNAMES", "APIVERSION", "NAMESPACED", "KIND"]
    rows = [
        [k.plural, ",".join(k.short_names), k.api_version, str(k.namespaced).lower(), k.kind]
        for k in selected
    ]
    if output == "wide":
        header.append("VERBS")
        for row, kind in zip(rows, selected, strict=True):
            row.append(",".join(kind.verbs))
    click.echo("\n".join(format_table([] if no_headers else header, rows)))


def _to_json(kind: kinds.Kind) -> dict[str, object]:
    return {
        "name": kind.plural,
        "shortNames": [*kind.short_names],
        "apiVersion": kind.api_version,
        "namespaced": kind.namespaced,
        "kind": kind.kind,
        "verbs": [*kind.verbs],
    }
