"""`holdfast config`: view and modify kubeconfig files."""

from __future__ import annotations

import base64
import sys
from pathlib import Path
from typing import Any

import click

from holdfast.api import kubeconfig
from holdfast.api.describe.table import format_table
from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.kubeconfig import edits
from holdfast.cli import completers, session
from holdfast.cli.input import data_sources
from holdfast.cli.output import printer, reports
from holdfast.cli.session import ClusterTarget


@click.group("config")
def command() -> None:
    """View and modify the contexts, clusters and users in kubeconfig files."""


name_argument = click.argument("name", shell_complete=completers.complete_contexts)


@command.command("get-contexts")
@click.argument("names", metavar="[NAME...]", nargs=-1, shell_complete=completers.complete_contexts)
@session.flags
@click.option("--no-headers", is_flag=True, help="Do not print headers.")
@click.option(
    "-o", "--output", type=click.Choice(["name", "json"]), help="Print names only, or JSON."
)
def get_contexts(
    target: ClusterTarget, names: tuple[str, ...], no_headers: bool, output: str | None
) -> None:
    """List the named contexts, or all of them. The current one is marked with an asterisk."""
    contexts = kubeconfig.contexts(kubeconfig.read(target.files))
    if missing := set(names) - {c.name for c in contexts}:
        raise ApiError(Reason.NOT_FOUND, f'there is no context "{min(missing)}"')
    contexts = [c for c in contexts if not names or c.name in names]
    if output == "name":
        click.echo("\n".join(c.name for c in contexts))
        return
    if output == "json":
        fields = "name", "current", "cluster", "user", "namespace"
        reports.print_items([{field: getattr(c, field) for field in fields} for c in contexts])
        return
    rows = [["*" if c.current else "", c.name, c.cluster, c.user, c.namespace] for c in contexts]
    header = [] if no_headers else ["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]
    click.echo("\n".join(format_table(header, rows)))


@command.command("current-context")
@session.flags
@reports.flag
def current_context(target: ClusterTarget, as_json: bool) -> None:
    """Print the name of the current context."""
    name = _current_context_name(kubeconfig.read(target.files))
    if as_json:
        reports.print_json({"name": name})
    else:
        click.echo(name)


@command.command("use-context")
@name_argument
@session.flags
def use_context(target: ClusterTarget, name: str) -> None:
    """Make NAME the current context."""
    edits.use_context(kubeconfig.read(target.files), name)
    click.echo(f'Switched to context "{name}".')


@command.command("set-context")
@click.argument("name", default="", shell_complete=completers.complete_contexts)
@session.flags
@click.option("--current", is_flag=True, help="Modify the current context instead of NAME.")
@click.option("--cluster", help="The cluster of the context.")
@click.option("--user", help="The user of the context.")
def set_context(
    target: ClusterTarget, name: str, current: bool, cluster: str | None, user: str | None
) -> None:
    """Set the namespace, cluster or user of the context NAME, creating it if necessary.

    For example, `set-context --current --namespace=shop`.
    """
    if bool(name) == current:
        raise click.UsageError("name the context or give --current (exactly one)")
    config = kubeconfig.read(target.files)
    name = name or _current_context_name(config)
    opts = {"cluster": cluster, "user": user, "namespace": target.namespace_flag}
    existed = edits.set_context(config, name, {k: v for k, v in opts.items() if v is not None})
    click.echo(f'Context "{name}" {"modified" if existed else "created"}.')


_PEM_FILE = click.Path(exists=True, dir_okay=False, resolve_path=True, path_type=Path)
_embed_flag = click.option(
    "--embed-certs", is_flag=True, help="Copy the files into the kubeconfig."
)


@command.command("set-cluster")
@click.argument("name")
@session.flags
@click.option("--certificate-authority", "ca", type=_PEM_FILE, help="File with the cluster's CA.")
@_embed_flag
def set_cluster(target: ClusterTarget, name: str, ca: Path | None, embed_certs: bool) -> None:
    """Set the --server or the CA of the cluster NAME, creating it if necessary."""
    fields = _pem_fields("certificate-authority", ca, embed_certs)
    if ca:
        fields["insecure-skip-tls-verify"] = None
    if target.server:
        fields["server"] = target.server
        with tolerating(Reason.NOT_FOUND):
            before = kubeconfig.read(target.files).clusters.get(name, {})
            if kubeconfig.has_endpoints(before) and before.get("server") != target.server:
                others = [x for x in before["extensions"] if x.get("name") != kubeconfig.EXTENSION]
                fields["extensions"] = others or None  # The endpoints belong to the old address.
    edits.set_fields(target.files, "clusters", name, fields)
    click.echo(f'Cluster "{name}" set.')


@command.command("set-credentials")
@click.argument("name")
@session.flags
@click.option(
    "--client-certificate", "certificate", type=_PEM_FILE, help="File with the certificate."
)
@click.option("--client-key", "key", type=_PEM_FILE, help="File with its private key.")
@_embed_flag
def set_credentials(
    target: ClusterTarget, name: str, certificate: Path | None, key: Path | None, embed_certs: bool
) -> None:
    """Set the --token or the certificate of the user NAME, creating it if necessary.

    With `--token -`, the token is read from standard input. An empty one removes it.
    """
    fields = _pem_fields("client-certificate", certificate, embed_certs)
    fields |= _pem_fields("client-key", key, embed_certs)
    if target.token is not None:
        token = sys.stdin.readline().strip() if target.token == "-" else target.token  # noqa: S105
        fields |= {"token": token or None, "tokenFile": None}
    edits.set_fields(target.files, "users", name, fields)
    click.echo(f'User "{name}" set.')


def _pem_fields(key: str, path: Path | None, embeds: bool) -> dict[str, Any]:
    if path is None:
        return {}
    if embeds:
        return {key: None, f"{key}-data": base64.b64encode(data_sources.read_file(path)).decode()}
    return {key: str(path), f"{key}-data": None}


@command.command("rename-context")
@name_argument
@click.argument("new_name")
@session.flags
def rename_context(target: ClusterTarget, name: str, new_name: str) -> None:
    """Rename the context NAME to NEW_NAME."""
    edits.rename_context(kubeconfig.read(target.files), name, new_name)
    click.echo(f'Context "{name}" renamed to "{new_name}".')


@command.command("view")
@session.flags
@printer.flag
@click.option(
    "--minify", is_flag=True, help="Remove all information that the current context does not use."
)
@click.option("--raw", is_flag=True, help="Show keys and certificates instead of redacting them.")
def view(target: ClusterTarget, output: printer.OutputFormat, minify: bool, raw: bool) -> None:
    """Show the merged kubeconfig settings."""
    config = kubeconfig.read(target.files)
    context = (target.context or _current_context_name(config)) if minify else None
    tree = edits.as_tree(config, context=context, secrets=raw)
    printer.print_json_value(tree, printer.OutputFormat("yaml") if output.table else output)


def _register_section_commands(section: str, kind: str) -> None:
    """Register the get- and delete- subcommands for one section of the kubeconfig.

    `section` is its plural name, such as "clusters", and `kind` the singular, such as "cluster".
    """

    @command.command(f"get-{section}", help=f"List the {section}.")
    @session.flags
    @reports.flag
    def show(target: ClusterTarget, as_json: bool) -> None:
        entries = getattr(kubeconfig.read(target.files), section)
        if as_json:
            reports.print_items([{"name": name} for name in sorted(entries)])
        else:
            click.echo("\n".join(["NAME", *sorted(entries)]))

    @command.command(f"delete-{kind}", help=f"Delete the {kind} entry NAME from the kubeconfig.")
    @click.argument("name")
    @session.flags
    def delete(target: ClusterTarget, name: str) -> None:
        path = edits.delete_entry(kubeconfig.read(target.files), section, name)
        click.echo(f"deleted {kind} {name} from {path}")


_register_section_commands("clusters", "cluster")
_register_section_commands("users", "user")


@command.command("delete-context")
@name_argument
@session.flags
def delete_context(target: ClusterTarget, name: str) -> None:
    """Delete the context NAME from the kubeconfig. Its cluster and user entries are kept."""
    config = kubeconfig.read(target.files)
    path = edits.delete_entry(config, "contexts", name)
    click.echo(f"deleted context {name} from {path}")
    if config.current == name:
        click.echo(
            "warning: this was the current context: select another with use-context", err=True
        )


def _current_context_name(config: Any) -> str:
    if not config.current:
        raise ApiError(Reason.NOT_FOUND, "no current context is set")
    return str(config.current)
