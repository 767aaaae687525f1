"""`holdfast deps`: print the graph of dependencies, with the state of each object."""

from __future__ import annotations

from typing import TYPE_CHECKING

import click

from holdfast.api.errors import not_found
from holdfast.cli import session, shared_flags
from holdfast.cli.input import resource_args
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.objects.dependencies import DependencyNode
    from holdfast.cli.features.dependencies.dependency_graph import ListedNamespace


@click.command("deps")
@shared_flags.objects(metavar="[TYPE NAME | TYPE/NAME]")
@shared_flags.all_namespaces
@click.option(
    "-o", "--output", type=click.Choice(["dot", "json"]), help="Print for Graphviz, or as JSON."
)
@session.flags
def command(
    target: ClusterTarget, words: tuple[str, ...], all_namespaces: bool, output: str | None
) -> None:
    """Print what workloads depend on, and the state of each dependency.

    Dependencies come from the annotation holdfast.dev/depends-on. Below a Service are the workloads
    that it selects. With an object, only that object and what it needs are printed.
    """
    from holdfast.api.objects import dependencies
    from holdfast.cli.features.dependencies import dependency_graph, dependency_tree
    from holdfast.cli.output import diagnosis

    root = None
    if words:
        if all_namespaces:
            raise click.UsageError("a name and --all-namespaces cannot be used together")
        kind, name = resource_args.parse_one(words)
        if kind.resource not in (*dependencies.WORKLOADS.values(), dependencies.SERVICES):
            raise click.UsageError(
                f"{kind.plural} have no dependencies: name a workload or Service"
            )
        root = dependencies.DependencyNode(kind.resource, name)

    async def work(client: Client) -> None:
        listed = await dependency_graph.fetch(client, "" if all_namespaces else target.namespace)
        if root is not None and not any(lookup.get(*root) for lookup in listed.values()):
            raise not_found(*root)
        graphs = {
            namespace: dependency_tree.build(roots, lookup)
            for namespace, lookup in listed.items()
            if (roots := _roots(lookup, root))
        }
        if output == "json":
            click.echo(dependency_tree.format_json(graphs))
        elif output == "dot":
            click.echo("\n".join(dependency_tree.format_dot(graphs)))
        elif not graphs:
            click.echo("No dependencies found", err=True)
        if output:
            return
        for namespace, graph in graphs.items():
            if all_namespaces:
                click.echo(f"Namespace {namespace}:")
            click.echo("\n".join(map(diagnosis.sanitize_line, dependency_tree.format_tree(graph))))

    session.run(target, work)


def _roots(lookup: ListedNamespace, named: DependencyNode | None) -> list[DependencyNode]:
    """Return all dependants, or the named object. A pod stands for its workload."""
    from holdfast.api.objects import dependencies

    if named is None:
        return [*map(dependencies.node_of, lookup.dependants())]
    message = lookup.get(*named)
    workload = dependencies.top_workload(message, lookup.get)
    return [named if workload is None or workload is message else dependencies.node_of(workload)]
