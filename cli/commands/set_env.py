"""`holdfast set env`: set, remove, import and list the environment variables of containers."""

from __future__ import annotations

import re
import sys
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.errors import ApiError, Reason
from holdfast.api.kinds import Kind
from holdfast.cli import mutation, pod_templates, session, shared_flags
from holdfast.cli.input import generators, manifests, resource_args, selection
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

SOURCES = {"configmaps": "configMapKeyRef", "secrets": "secretKeyRef"}
"""The resources that --from accepts, each with the valueFrom field that refers to its keys."""
_INVALID_CHARACTER = re.compile(r"[^a-zA-Z0-9_]")

Entry = dict[str, Any]
"""One item in a patch of a container's `env` list."""


@click.command("env")
@shared_flags.objects(metavar="[TYPE [NAME...] | TYPE/NAME...] [KEY=VALUE | KEY-]...")
@session.flags
@mutation.flags
@shared_flags.local
@shared_flags.container_pattern
@click.option(
    "-e",
    "--env",
    "variables",
    multiple=True,
    help="Set KEY=VALUE. Use - to read such lines from standard input.",
)
@click.option(
    "--from",
    "origin",
    default="",
    help="Import variables from the keys of configmap/NAME or secret/NAME.",
)
@click.option(
    "--keys", default="", help="Comma-separated keys to import with --from. Defaults to all."
)
@click.option("--prefix", default="", help="A prefix for the names of the variables that are set.")
@click.option("--list", "show", is_flag=True, help="List the variables without changing them.")
def command(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Update the environment variables of a pod template.

    `set env TYPE/NAME KEY=VALUE` sets a variable, and `set env TYPE/NAME KEY-` removes it.
    """
    names, assignments = generators.split_pairs(words)
    if opts["show"]:
        _list(target, names, opts)
        return
    entries = list(_entries([*_env_values(opts["variables"]), *assignments]))
    if opts["origin"]:
        entries += _import_variables(target, opts["origin"], opts["keys"])
    elif opts["keys"]:
        raise click.UsageError("--keys needs --from")
    if not entries:
        raise click.UsageError("give KEY=VALUE to set or KEY- to remove")
    for entry in entries:
        if "$patch" not in entry:
            entry["name"] = opts["prefix"] + entry["name"]
    matches = pod_templates.name_matcher(opts["pattern"])

    def build_patch(kind: Kind, message: Any) -> dict[str, Any]:
        """Return the patch that updates the variables in an object's matching containers."""
        return pod_templates.build_patch(
            kind, message, lambda c: {"env": entries} if matches(c) else None
        )

    if opts["local"]:
        objects = manifests.read(target, opts)
        mutation.run_locally([(m.kind, m.message) for m in objects], build_patch, opts)
        return
    mutation.run(target, _select_objects(target, names, opts), build_patch, opts, "env updated")


def _select_objects(
    target: ClusterTarget, names: tuple[str, ...], opts: dict[str, Any]
) -> selection.ObjectSelection:
    object_selection = selection.parse(target, names, opts)
    selection.require_kinds(object_selection, pod_templates.WITH_CONTAINERS, "have no containers")
    return object_selection


def _env_values(texts: Iterable[str]) -> Iterator[str]:
    """Yield the values of -e. For `-`, yield standard input without empty lines and comments."""
    for text in texts:
        if text != "-":
            yield text
            continue
        for line in sys.stdin.read().splitlines():
            if line.strip() and not line.lstrip().startswith("#"):
                yield line


def _entries(words: list[str]) -> Iterator[Entry]:
    """Yield a patch entry for each argument: KEY- removes a variable, and KEY=VALUE sets it."""
    for word in words:
        if "=" not in word and word.endswith("-"):
            yield {"name": word[:-1], "$patch": "delete"}
    for key, value in generators.parse_pairs([w for w in words if "=" in w], "set env").items():
        # A variable has either value or valueFrom, never both.
        yield {"name": key, "value": value, "valueFrom": None}


def _import_variables(target: ClusterTarget, origin: str, keys: str) -> list[Entry]:
    """Return a variable that refers to each key of --from. Raises ApiError for a missing key."""
    kind, name = resource_args.parse_one((origin,))
    if kind.resource not in SOURCES:
        raise click.UsageError("--from is configmap/NAME or secret/NAME")
    source_keys: list[str] = []

    async def read(client: Client) -> None:
        source_keys.extend((await client.get(kind.resource, name, target.namespace)).data)

    session.run(target, read)
    wanted = [key for key in keys.split(",") if key] or sorted(source_keys)
    missing = [key for key in wanted if key not in source_keys]
    if missing:
        raise ApiError(Reason.NOT_FOUND, f"{origin} has no key {', '.join(missing)}")
    return [
        {
            "name": _INVALID_CHARACTER.sub("_", key).upper(),
            "value": None,
            "valueFrom": {SOURCES[kind.resource]: {"name": name, "key": key}},
        }
        for key in wanted
    ]


def _list(target: ClusterTarget, names: tuple[str, ...], opts: dict[str, Any]) -> None:
    from holdfast.api.describe import containers as describing

    object_selection = _select_objects(target, names, opts)

    async def work(client: Client) -> None:
        for item in await object_selection.items(client):
            spec = pod_templates.spec_of(item.kind, await client.get(*item.where))
            all_containers = (*spec.containers, *spec.initContainers)
            for container in pod_templates.filter_by_name(all_containers, opts["pattern"]):
                click.echo(f"# {item.full_name}, container {container.name}")
                for entry in container.env:
                    text = describing.format_env_var(entry)
                    is_reference = entry.HasField("valueFrom")
                    click.echo(f"# {entry.name} {text}" if is_reference else f"{entry.name}={text}")

    session.run(target, work)
