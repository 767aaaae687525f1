"""`holdfast app promote`: release the images that run in one environment in another."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

import click

from holdfast.applications.commands.app import selection
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.releases import release_flags
from holdfast.applications.commands.releases.release_flags import ChangeOptions
from holdfast.cli import session
from holdfast.cli.session import ClusterTarget, WarningPrinter
from holdfast.system.text.escapes import printable

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.applications.commands.projects.targets import ApplicationTarget
    from holdfast.applications.compose.loader import LoadOptions


@click.command("promote")
@click.option(
    "--from",
    "origin_name",
    required=True,
    metavar="ENVIRONMENT",
    shell_complete=completers.environments,
    help="Environment whose images to release. Without --to, it is a namespace.",
)
@targets.option
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    type=click.Path(allow_dash=True),
    help="Compose file with the environments. Repeat it to override earlier files.",
)
@click.option("--profile", "profiles", multiple=True, help="Profile to enable. May be repeated.")
@click.option(
    "--upgrade",
    "upgraded",
    metavar="SERVICE",
    multiple=True,
    help="Service with data that may get another version. May be repeated.",
)
@click.option(
    "--keep-image",
    "kept",
    metavar="SERVICE",
    multiple=True,
    help="Service that keeps the image which it runs. May be repeated.",
)
@click.option(
    "--accept-build-arg",
    "accepted",
    metavar="NAME",
    multiple=True,
    help="Build argument that may differ between the two, such as a commit. May be repeated.",
)
@selection.app_flag
@session.flags
@release_flags.deploy
def promote(
    target: ClusterTarget,
    origin_name: str,
    files: Sequence[str],
    profiles: Sequence[str],
    upgraded: Sequence[str],
    kept: Sequence[str],
    accepted: Sequence[str],
    app_name: str,
    release: ChangeOptions,
    **flags: bool,
) -> None:
    """Release the very images that run in one environment in another, without a build.

    They include the files from the project's folders. Everything else comes from the Compose file
    and the values of --to, and none from your shell or from a file that Git does not track. Without
    a file, give two namespaces, with --from and -n: then only the code changes. You need the role
    edit in both.
    """
    from holdfast.applications.commands.app import promote_sources
    from holdfast.applications.commands.releases import following, preparation
    from holdfast.applications.model.promotion import PromotionChoices

    if both := sorted({*upgraded} & {*kept}):
        raise click.UsageError(f"{both[0]} cannot have both --upgrade and --keep-image")
    choices = PromotionChoices(upgraded, kept, accepted)
    warn, is_dry_run = WarningPrinter().warn, bool(release.dry_run)
    loading = replace(targets.load_options(), files=files, name=app_name, profiles=profiles)
    origin, chosen = _resolve_both(target, loading, origin_name)
    settings = preparation.settings_of(release, **flags)
    settings.exactImages = True

    async def work(client: Client) -> None:
        async with _connected(origin.cluster, chosen.cluster, client) as origin_client:
            promoted = await promote_sources.read(origin_client, origin, release.timeout or None)
            source = await promote_sources.open_source(
                client,
                chosen,
                loading,
                promoted,
                settings,
                warn,
                choices=choices,
                is_dry_run=is_dry_run,
            )
            application = source.application
            session.announce(chosen.cluster, application.namespace, application.title)
            commit = f" (commit {promoted.commit})" if promoted.commit else ""
            click.echo(printable(f"Promoting {promoted.title}{commit}"), err=True)
            request = await preparation.prepare(
                application, source, settings, warn, is_offline=release.dry_run == "client"
            )
        request.spec.summary, request.spec.commit = f"promote {promoted.title}", promoted.commit
        await following.change(application, request, release)

    session.run(chosen.cluster, work, session.APPLY_MANAGER)


def _resolve_both(
    target: ClusterTarget, loading: LoadOptions, origin_name: str
) -> tuple[ApplicationTarget, ApplicationTarget]:
    """Return where the images come from, and where they go."""
    if not origin_name:
        raise click.UsageError("--from must not be empty")
    if not loading.target:
        return _resolve_namespaces(target, loading, origin_name)
    if origin_name == loading.target:
        raise click.UsageError("--from and --to must name different environments")
    if loading.environment.get("COMPOSE_FILE") and not loading.files:
        raise click.UsageError("a promotion does not follow COMPOSE_FILE: name the files with -f")
    if loading.environment.get("COMPOSE_ENV_FILES"):
        raise click.UsageError("a promotion does not follow COMPOSE_ENV_FILES: unset it")
    chosen = targets.resolve(target, loading)
    # -n and --context are about the destination, unless the origin leaves its context open.
    unplaced = replace(target, namespace_flag=None, context=None)
    origin = targets.resolve(unplaced, replace(loading, target=origin_name))
    if origin.cluster.context is None:
        origin = replace(origin, cluster=replace(origin.cluster, context=target.context))
    if target.token and origin.cluster.context != chosen.cluster.context:
        raise click.UsageError(
            "the environments have different contexts, so --token cannot be used"
        )
    return origin, chosen


def _resolve_namespaces(
    target: ClusterTarget, loading: LoadOptions, namespace: str
) -> tuple[ApplicationTarget, ApplicationTarget]:
    if loading.files or loading.profiles:
        raise click.UsageError("-f and --profile need --to")
    chosen = targets.resolve(target, loading)
    if target.namespace_flag is None:
        raise click.UsageError("name the destination with --to ENVIRONMENT, or with -n NAMESPACE")
    if chosen.outline and namespace in chosen.outline.environments:
        raise click.UsageError(f"{namespace} is an environment, so name the destination with --to")
    if namespace == target.namespace_flag:
        raise click.UsageError("--from and -n must name different namespaces")
    return replace(chosen, cluster=replace(target, namespace_flag=namespace)), chosen


@contextlib.asynccontextmanager
async def _connected(
    origin: ClusterTarget, destination: ClusterTarget, client: Client
) -> AsyncIterator[Client]:
    """Yield a client for the origin, which is that of the destination if it can be."""
    if origin.context == destination.context:
        yield client
        return
    async with session.connect(origin, session.APPLY_MANAGER) as other:
        yield other
