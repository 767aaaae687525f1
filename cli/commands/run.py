"""`holdfast run`: create a pod from an image, and optionally attach to it."""

from __future__ import annotations

import secrets
import sys
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.objects.skeletons import Tree
from holdfast.cli import creation, session
from holdfast.cli.input import generators, pflag
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

MANAGER = "kubectl-run"
RESTARTS = ["Always", "OnFailure", "Never"]


@click.command("run", cls=pflag.CommandWithProgram)
@click.argument("name", metavar="(NAME | IMAGE)")
@click.argument("arguments", metavar="[-- ARG...]", nargs=-1)
@session.flags
@click.option(
    "--image",
    default="",
    help="Image to run. If omitted, the first argument is the image, and a name is generated.",
)
@click.option(
    "--image-pull-policy",
    type=click.Choice(["Always", "IfNotPresent", "Never"]),
    help="Image pull policy for the container.",
)
@click.option(
    "--command",
    "as_command",
    is_flag=True,
    help="Use the arguments as the container's command instead of its args.",
)
@click.option(
    "--env", multiple=True, help="Environment variable to set, as KEY=VALUE. May be repeated."
)
@click.option(
    "--port", type=click.IntRange(1, 65535), help="The port that the container listens on."
)
@click.option(
    "-l", "--labels", default="", help="Labels of the pod, as KEY=VALUE,… Defaults to run=NAME."
)
@click.option(
    "--restart",
    type=click.Choice(RESTARTS),
    help="Restart policy of the pod. Defaults to Always, or to Never when attached.",
)
@click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", is_flag=True, help="Allocate a TTY for the container.")
@click.option(
    "--attach", is_flag=True, help="Attach to the pod until it exits. Implied by -i and -t."
)
@click.option("--rm", is_flag=True, help="Delete the pod after it exits. Only valid when attached.")
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the container.")
@click.option(
    "--annotations", multiple=True, help="Annotation of the pod, as KEY=VALUE. May be repeated."
)
@click.option("--overrides", default="", help="JSON or YAML to merge into the pod.")
@write_results.flags
def command(target: ClusterTarget, name: str, arguments: tuple[str, ...], **opts: Any) -> None:
    """Run an image in a new pod.

    Use `run NAME --image=IMAGE [-- ARG...]`, or `run -it --rm IMAGE -- COMMAND` for a temporary
    interactive pod.
    """
    from holdfast.cli import interactive

    attached = opts["attach"] or opts["stdin"] or opts["tty"]
    if opts["rm"] and not attached:
        raise click.UsageError("--rm needs an attached pod: add -i, -t or --attach")
    if attached and opts["dry_run"] != "none":
        raise click.UsageError("--dry-run cannot be used with -i, -t, --attach")
    if not opts["image"]:
        opts["image"], name = name, generators.pod_name_for(name, secrets.token_hex(3))
    opts["restart"] = opts["restart"] or ("Never" if attached else "Always")
    new = creation.from_tree(_pod_json(name, arguments, opts))
    if not attached:
        creation.create(target, [new], opts, MANAGER)
        return

    async def work(client: Client) -> int:
        return await interactive.run_attached(client, new.message, target.namespace, opts)

    sys.exit(session.run(target, work, MANAGER))


def _pod_json(name: str, arguments: tuple[str, ...], opts: dict[str, Any]) -> Tree:
    labels = generators.parse_pairs(
        [word for word in opts["labels"].split(",") if word], "--labels"
    )
    tree = generators.pod(name, opts["image"], labels, opts["restart"])
    container = tree["spec"]["containers"][0]
    if opts["image_pull_policy"]:
        container["imagePullPolicy"] = opts["image_pull_policy"]
    if arguments:
        container["command" if opts["as_command"] else "args"] = list(arguments)
    if opts["stdin"]:
        container["stdin"] = container["stdinOnce"] = True
    if opts["tty"]:
        container["tty"] = True
    if opts["port"]:
        container["ports"] = [{"containerPort": opts["port"]}]
    pairs = generators.parse_pairs(opts["env"], "--env")
    if pairs:
        container["env"] = [{"name": key, "value": value} for key, value in pairs.items()]
    annotations = generators.parse_pairs(opts["annotations"], "--annotations")
    if annotations:
        tree["metadata"]["annotations"] = annotations
    if opts["overrides"]:
        tree = _apply_overrides(tree, opts["overrides"])
    return tree


def _apply_overrides(tree: Tree, text: str) -> Tree:
    from holdfast.api import codec, patches

    documents = codec.load_yaml(text.encode())
    if len(documents) != 1 or not isinstance(documents[0].tree, dict):
        raise click.UsageError("--overrides must be one JSON or YAML object")
    merged: Tree = patches.merge_patch(tree, documents[0].tree)
    return merged
