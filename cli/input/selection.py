"""Select the objects that a command works on: by name, from files, by selector or with --all.

    @selection.flags
    def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
        choice = selection.parse(target, words, opts)
        …
        for item in await choice.items(client): …

`parse` rejects invalid combinations before anything is written, and `items` evaluates selectors.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api.bulk.batching import BulkKey
from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.cli import shared_flags
from holdfast.cli.input import targets
from holdfast.cli.input.resource_args import ResourceArgument
from holdfast.cli.output import printer
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client


class SelectedObject(NamedTuple):
    """One selected object."""

    kind: Kind
    name: str
    namespace: str
    """Empty for a cluster-scoped kind."""

    @property
    def full_name(self) -> str:
        """Return the name with its type, such as "deployment.apps/web"."""
        return printer.full_name(self.kind, self.name)

    @property
    def where(self) -> tuple[str, str, str]:
        """Return the resource, name and namespace, in the order that the client's methods take."""
        return self.kind.resource, self.name, self.namespace

    @property
    def key(self) -> BulkKey:
        """Return the object's key for bulk operations."""
        return BulkKey(self.kind.resource, self.namespace, self.name)


@dataclass(frozen=True, slots=True)
class ObjectSelection:
    """The objects that a command line selects."""

    named: tuple[ResourceArgument, ...]
    """The kinds and object names. An entry without names is resolved with the selectors."""
    namespace: str  # For entries that have none. Empty means all namespaces.
    labels: str = ""
    """The label selector."""
    fields: str = ""
    """The field selector."""

    async def items(self, client: Client) -> list[SelectedObject]:
        """Return the objects in argument order, listing those that selectors match."""
        selected: list[SelectedObject] = []
        for resource_arg in self.named:
            kind = resource_arg.kind
            namespace = (resource_arg.namespace or self.namespace) if kind.namespaced else ""
            if resource_arg.names:
                selected += [SelectedObject(kind, name, namespace) for name in resource_arg.names]
                continue
            listing = await client.list(
                kind.resource, namespace, labels=self.labels, fields=self.fields
            )
            selected += [
                SelectedObject(kind, m.metadata.name, m.metadata.namespace) for m in listing.objects
            ]
        return selected


def flags(function: Callable[..., None]) -> Callable[..., None]:
    """Add -f, -R, -k, -l, --field-selector, --all and -A to a command."""
    fields = click.option(
        "--field-selector",
        default="",
        help="Field selector to filter on, such as metadata.name=web.",
    )
    all_option = click.option(
        "--all", "everything", is_flag=True, help="Select all objects of the given types."
    )
    return targets.flags(
        shared_flags.selector(fields(all_option(shared_flags.all_namespaces(function))))
    )


def parse(
    target: ClusterTarget, words: tuple[str, ...], opts: dict[str, Any], *, bare: bool = False
) -> ObjectSelection:
    """Parse the arguments and flags. With `bare`, a type alone selects all of its objects.

    Raises click.UsageError for an ambiguous selection, and ApiError for an unknown kind or an
    unreadable file.
    """
    arguments = targets.resolve(target, words, opts)
    has_selector = bool(opts["selector"] or opts["field_selector"] or opts["everything"])
    for item in arguments:
        if item.names and (has_selector or opts["all_namespaces"]):
            raise click.UsageError("name objects or select them with -l, --all or -A, not both")
        if not item.names and not has_selector and not bare:
            plural = item.kind.plural
            message = f"specify which {plural}: names, -l SELECTOR or --all (exactly one)"
            raise click.UsageError(message)
    namespace = "" if opts["all_namespaces"] else target.namespace
    return ObjectSelection(tuple(arguments), namespace, opts["selector"], opts["field_selector"])


def require_kinds(choice: ObjectSelection, allowed: tuple[str, ...], reason: str) -> None:
    """Raise ApiError if `choice` has a kind whose resource is not in `allowed`.

    `reason` follows the kind's plural in the message, as in "cannot be scaled".
    """
    for resource_arg in choice.named:
        if resource_arg.kind.resource not in allowed:
            raise ApiError(Reason.BAD_REQUEST, f"{resource_arg.kind.plural} {reason}")
