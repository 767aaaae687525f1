"""Shell completion for resource types, object names and kubeconfig contexts.

Click calls these functions through the script that `holdfast completion` prints. An error produces
no suggestions instead of a message, because the command line is still incomplete.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING

import click

from holdfast.api.errors import ApiError

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.kinds import Kind

TIMEOUT_S = 2.0
NAMES_MAX = 500

Completer = Callable[[click.Context, click.Parameter, str], list[str]]


def complete_objects(
    context: click.Context, parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Complete `TYPE NAME…` and `TYPE/NAME…`: first the type, then the names of its objects."""
    from holdfast.cli.input import discovery

    type_name, slash, _ = incomplete.partition("/")
    words = context.params.get(parameter.name or "") or ()
    if slash:
        return [
            name
            for name in _names(context, type_name, f"{type_name}/")
            if name.startswith(incomplete)
        ]
    if words and "/" not in words[0]:
        return with_prefix(_names(context, words[0]), incomplete)
    with contextlib.suppress(ApiError):
        return with_prefix(
            {k.plural for k in (*_supported_kinds(), *discovery.fetch_custom_kinds())}, incomplete
        )
    return with_prefix((k.plural for k in _supported_kinds()), incomplete)


def kind_names(_context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
    """Complete the name of a built-in resource type."""
    from holdfast.api import kinds

    return with_prefix((kind.plural for kind in kinds.all_kinds()), incomplete)


def names_of(word: str) -> Completer:
    """Return a completer for the names of objects of the resource type `word`, such as "nodes"."""

    def complete(context: click.Context, _parameter: click.Parameter, incomplete: str) -> list[str]:
        return with_prefix(_names(context, word), incomplete)

    return complete


def complete_contexts(
    context: click.Context, _parameter: click.Parameter, incomplete: str
) -> list[str]:
    """Complete the name of a kubeconfig context."""
    from holdfast.api import kubeconfig
    from holdfast.cli import session

    try:
        entries = kubeconfig.contexts(kubeconfig.read(session.target_of(context).files))
    except ApiError:
        return []
    return with_prefix((item.name for item in entries), incomplete)


def _supported_kinds() -> list[Kind]:
    """Return the built-in kinds that Holdfast implements, which `Kind.built` marks."""
    from holdfast.api import kinds

    return [kind for kind in kinds.all_kinds() if kind.built]


def with_prefix(words: Iterable[str], incomplete: str) -> list[str]:
    """Return the words that begin with what the user has typed, in order."""
    return sorted(word for word in words if word.startswith(incomplete))


def _names(context: click.Context, word: str, prefix: str = "") -> list[str]:
    """List the object names of a type, in the namespace that the command line selects so far."""
    from holdfast.cli import session
    from holdfast.cli.input import discovery
    from holdfast.system.process import concurrency

    target = session.target_of(context)
    names: list[str] = []

    async def work(client: Client) -> None:
        namespace = target.namespace if kind.namespaced else ""
        async with concurrency.timeout(TIMEOUT_S):
            listing = await client.list(kind.resource, namespace, limit=NAMES_MAX, stale=True)
        names.extend(prefix + message.metadata.name for message in listing.objects)

    try:
        kind = discovery.by_word(word)
        session.run(target, work)
    except (ApiError, TimeoutError):
        return []
    return names
