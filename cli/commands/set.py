"""`holdfast set`: change a workload's image, resources or service account, or a Service's selector.

`set env` has its own module.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import click

from holdfast.api.kinds import Kind
from holdfast.cli import mutation, pod_templates, session, shared_flags
from holdfast.cli.commands import set_env
from holdfast.cli.input import generators, manifests, selection
from holdfast.cli.input.pflag import KindGroup
from holdfast.cli.mutation import Change
from holdfast.cli.session import ClusterTarget


def _arguments(after: str = "") -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that adds the object arguments. `after` follows them in the usage line."""
    metavar = f"[TYPE [NAME...] | TYPE/NAME...] {after}".rstrip()
    return shared_flags.objects(metavar=metavar)


@click.group("set", cls=KindGroup)
def command() -> None:
    """Set images, environment variables, resources, service accounts or selectors."""


command.add_command(set_env.command)


def patch_objects(
    target: ClusterTarget,
    words: tuple[str, ...],
    opts: dict[str, Any],
    build_patch: Change,
    success_text: str,
) -> None:
    """Patch the selected objects, or with --local the objects in the files.

    `success_text` is the text to print for each patched object, such as "image updated". Raises
    ApiError for a kind without containers.
    """
    if opts["local"]:
        objects = manifests.read(target, opts)
        mutation.run_locally([(m.kind, m.message) for m in objects], build_patch, opts)
        return
    object_selection = selection.parse(target, words, opts)
    selection.require_kinds(object_selection, pod_templates.WITH_CONTAINERS, "have no containers")
    mutation.run(target, object_selection, build_patch, opts, success_text)


@command.command("image")
@_arguments("CONTAINER=IMAGE...")
@session.flags
@mutation.flags
@shared_flags.local
def image(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Update container images, as in `set image TYPE/NAME CONTAINER=IMAGE…`.

    Use `*=IMAGE` to update every container.
    """
    names, assignments = generators.split_pairs(words)
    images = generators.parse_pairs(assignments, "set image")
    if not images:
        raise click.UsageError("give CONTAINER=IMAGE")

    def fields(container: Any) -> dict[str, Any] | None:
        new_image = images.get(container.name, images.get("*"))
        return None if new_image is None else {"image": new_image}

    patch_objects(
        target, names, opts, lambda k, m: pod_templates.build_patch(k, m, fields), "image updated"
    )


@command.command("resources")
@_arguments()
@session.flags
@mutation.flags
@shared_flags.local
@shared_flags.container_pattern
@click.option(
    "--requests",
    default="",
    help="Resource requests, such as cpu=100m,memory=64Mi. A value of 0 removes a request.",
)
@click.option(
    "--limits",
    default="",
    help="Resource limits, such as memory=64Mi. A value of 0 removes a limit.",
)
def resources(target: ClusterTarget, words: tuple[str, ...], pattern: str, **opts: Any) -> None:
    """Update resource requests and limits, as in `set resources TYPE/NAME --requests=cpu=100m`."""
    requirements = {
        name: {
            key: None if value == "0" else value
            for key, value in generators.parse_pairs(opts[name].split(","), f"--{name}").items()
        }
        for name in ("requests", "limits")
        if opts[name]
    }
    if not requirements:
        raise click.UsageError("give --requests or --limits")
    matches = pod_templates.name_matcher(pattern)

    def build_patch(kind: Kind, message: Any) -> dict[str, Any]:
        fields = {"resources": requirements}
        return pod_templates.build_patch(kind, message, lambda c: fields if matches(c) else None)

    patch_objects(target, words, opts, build_patch, "resource requirements updated")


@command.command("serviceaccount")
@_arguments("SERVICE_ACCOUNT")
@session.flags
@mutation.flags
@shared_flags.local
def service_account(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Update the service account, as in `set serviceaccount TYPE/NAME SERVICE_ACCOUNT`."""
    if not words or "/" in words[-1]:
        raise click.UsageError("give the name of the service account last")
    *names, account = words
    patch = {"serviceAccountName": account, "serviceAccount": account}

    def build_patch(kind: Kind, _message: Any) -> dict[str, Any]:
        return pod_templates.spec_patch(kind, patch)

    patch_objects(target, tuple(names), opts, build_patch, "serviceaccount updated")


@command.command("selector")
@_arguments("KEY=VALUE[,KEY=VALUE...]")
@session.flags
@mutation.flags
def selector(target: ClusterTarget, words: tuple[str, ...], **opts: Any) -> None:
    """Set the selector of a Service, as in `set selector service/NAME app=web,tier=front`."""
    from holdfast.api import selectors

    if not words or "=" not in words[-1]:
        raise click.UsageError("give the labels last: KEY=VALUE,…")
    *names, text = words
    selectors.parse_labels(text)  # Only validates the syntax.
    labels = generators.parse_pairs(text.split(","), "set selector")
    object_selection = selection.parse(target, tuple(names), opts)
    selection.require_kinds(object_selection, ("services",), "have no mutable selector")

    def build_patch(_kind: Kind, message: Any) -> dict[str, Any]:
        removed = dict.fromkeys(set(message.spec.selector) - set(labels))
        return {"spec": {"selector": {**removed, **labels}}}

    mutation.run(target, object_selection, build_patch, opts, "selector updated")
