"""`holdfast debug`: debug a pod with an ephemeral container or a copy, or a node with a pod."""

from __future__ import annotations

import secrets
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import click

from holdfast.cli import completers, pods, session
from holdfast.cli.debug.profiles import PROFILES
from holdfast.cli.input import generators as words  # `words.parse_pairs` parses KEY=VALUE flags
from holdfast.cli.input import pflag
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

MANAGER = "kubectl-debug"
"""The field manager that is recorded in managedFields for this command's writes."""
_COPY_ONLY_FLAGS = ("replace", "same_node", "set_image")


def _keep_flag(feature: str) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return the option --keep-FEATURE, for labels, annotations or one type of probe."""
    suffix = "" if feature in ("labels", "annotations") else " probes"
    return click.option(
        f"--keep-{feature}", is_flag=True, help=f"With --copy-to, keep the pod's {feature}{suffix}."
    )


@click.command("debug", cls=pflag.CommandWithProgram)
@click.argument(
    "word", metavar="(POD | TYPE/NAME | node/NAME)", shell_complete=completers.names_of("pods")
)
@click.argument("arguments", metavar="[-- COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@session.flags
@click.option("--image", default="", help="Image to use for the debugging container.")
@click.option(
    "--target",
    "target_container",
    default="",
    help="Share the process namespace of this container.",
)
@click.option("-i", "--stdin", is_flag=True, help="Pass standard input to the container.")
@click.option("-t", "--tty", is_flag=True, help="Allocate a TTY for the container.")
@click.option(
    "--attach", type=bool, help="Attach to the container until it exits. Defaults to true with -i."
)
@click.option("-c", "--container", default="", help="The name of the debugging container.")
@click.option(
    "--profile",
    type=click.Choice(PROFILES),
    default="general",
    help="Debugging profile, which sets the container's privileges.",
)
@click.option(
    "--env", multiple=True, help="Environment variable to set, as KEY=VALUE. May be repeated."
)
@click.option(
    "--image-pull-policy",
    type=click.Choice(["Always", "IfNotPresent", "Never"]),
    help="Image pull policy for the container.",
)
@click.option(
    "--arguments-only",
    is_flag=True,
    help="Pass the arguments after -- to the image's entrypoint instead of replacing it.",
)
@click.option("-q", "--quiet", is_flag=True, help="Print only the output of the container.")
@click.option(
    "--copy-to", default="", help="Create a copy of the pod with this name, and debug the copy."
)
@click.option(
    "--set-image",
    multiple=True,
    help="With --copy-to, set images as CONTAINER=IMAGE. *=IMAGE sets all of them.",
)
@click.option(
    "--share-processes",
    type=bool,
    help="With --copy-to, enable process namespace sharing in the copy.",
)
@click.option(
    "--same-node", is_flag=True, help="With --copy-to, run the copy on the same node as the pod."
)
@click.option("--replace", is_flag=True, help="With --copy-to, delete the original pod.")
@_keep_flag("labels")
@_keep_flag("annotations")
@_keep_flag("liveness")
@_keep_flag("readiness")
@_keep_flag("startup")
@click.option(
    "--keep-init-containers",
    type=bool,
    default=True,
    help="With --copy-to, keep the pod's init containers. Defaults to true.",
)
def command(target: ClusterTarget, word: str, arguments: tuple[str, ...], **opts: Any) -> None:
    """Add a debugging container to a running pod, as in `debug web-1 -it --image=busybox`.

    With --target, the container sees the processes of another container. With --copy-to, a copy of
    the pod is debugged and the original is left unchanged. `debug node/NAME` creates a pod in the
    node's host namespaces, with the node's file system at /host.
    """
    # `word` names the pod or node to debug, and `arguments` is the command line after "--".
    opts["arguments"] = arguments
    _check(opts)
    opts["variables"] = words.parse_pairs(opts["env"], "--env")
    images = [pair for text in opts["set_image"] for pair in text.split(",")]
    opts["images"] = words.parse_pairs(images, "--set-image")
    should_attach = opts["stdin"] if opts["attach"] is None else opts["attach"]
    exit_codes = [0]

    async def work(client: Client) -> None:
        from holdfast.cli import interactive

        pod, name = await _create_debugger(client, target.namespace, word, opts)
        if should_attach and name:
            pod = await interactive.wait_for_container(client, pod, name)
            exit_codes.append(await interactive.attach_until_exit(client, pod, name, opts))

    session.run(target, work, MANAGER)
    sys.exit(exit_codes[-1])


def _check(opts: dict[str, Any]) -> None:
    """Raise click.UsageError for an invalid combination of flags."""
    if opts["tty"] and not opts["stdin"]:
        raise click.UsageError("-t needs -i: a terminal requires standard input")
    if opts["copy_to"]:
        if opts["target_container"]:
            raise click.UsageError("--target cannot be used with --copy-to: use --share-processes")
        if not (opts["image"] or opts["set_image"] or opts["arguments"]):
            raise click.UsageError("--copy-to needs --image, --set-image or a command after --")
        if opts["arguments"] and not (opts["image"] or opts["container"]):
            raise click.UsageError("a command needs --container, or --image for a new container")
        return
    for name in _COPY_ONLY_FLAGS:
        if opts[name]:
            raise click.UsageError(f"--{name.replace('_', '-')} can be used only with --copy-to")
    if not opts["image"]:
        raise click.UsageError("specify the debugging image with --image")


async def _create_debugger(
    client: Client, namespace: str, object_arg: str, opts: dict[str, Any]
) -> tuple[Any, str]:
    """Create the debugging container, and return the pod that has it and the container's name.

    The name is "" if --copy-to makes a copy without a debugging container.
    """
    from holdfast.cli.debug import builders
    from holdfast.cli.input import resource_args

    kind, name = resource_args.parse_one((object_arg,)) if "/" in object_arg else (None, object_arg)
    if kind is not None and kind.resource == "nodes":
        if opts["copy_to"] or opts["target_container"]:
            raise click.UsageError("--copy-to and --target are for pods")
        await client.get("nodes", name)  # Raises NotFound.
        new_pod = builders.node_pod(name, f"node-debugger-{name}-{_random_suffix()}", opts)
        container = new_pod.spec.containers[0].name
        _notify(opts, f"Creating debugging pod {new_pod.metadata.name} with container {container}")
        return await client.create("pods", new_pod, namespace), container
    pod = await pods.resolve_pod(client, object_arg, namespace)
    container = opts["container"] or builders.free_name(pod, iter(_random_suffix, None))
    if opts["copy_to"]:
        new_pod, container = builders.pod_copy(pod, container, opts)
        created = await client.create("pods", new_pod, pod.metadata.namespace)
        _notify(opts, f"Created {new_pod.metadata.name}, a copy of {pod.metadata.name}")
        if opts["replace"]:
            await client.delete("pods", pod.metadata.name, pod.metadata.namespace)
        return created, container
    if not opts["container"]:
        _notify(opts, f"Defaulting debug container name to {container}.")
    return await _add_ephemeral_container(
        client, pod, builders.ephemeral_container(pod, container, opts)
    ), container


async def _add_ephemeral_container(client: Client, pod: Any, container: Any) -> Any:
    """Add an ephemeral container to a pod and return the updated pod. Raises ApiError."""
    import json

    from holdfast.api import codec

    meta = pod.metadata
    spec_patch = {"ephemeralContainers": [codec.to_json(container)]}
    patch = json.dumps({"metadata": {"uid": meta.uid}, "spec": spec_patch}).encode()
    patch_target = ("pods", meta.name, meta.namespace)
    return await client.patch(*patch_target, "strategic", patch, subresource="ephemeralcontainers")


def _random_suffix() -> str:
    return secrets.token_hex(3)[:5]


def _notify(opts: dict[str, Any], text: str) -> None:
    if not opts["quiet"]:
        click.echo(text, err=True)
