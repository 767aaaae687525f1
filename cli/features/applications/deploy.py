"""`holdfast deploy`: build a folder or a Compose project, and release it."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from holdfast.api import codec, names
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.applications import operations
from holdfast.api.features.applications.application import Application
from holdfast.api.features.compose import (
    copies,
    env_files,
    hosts,
    loader,
    procfiles,
    sites,
    variables,
)
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.compose.drafts import DraftOptions
from holdfast.api.features.compose.errors import located
from holdfast.api.features.compose.sites import Site
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.features.releases import changes, objects
from holdfast.cli import session, waits
from holdfast.cli.apply import waiting
from holdfast.cli.commands.apply import MANAGER
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.features.compose import builds, lifecycle, startup
from holdfast.cli.features.compose.files import LocalFiles
from holdfast.cli.features.compose.targets import ProjectUse
from holdfast.cli.features.gateway import exposed_hosts
from holdfast.cli.features.images import builders, publisher
from holdfast.cli.features.images.push import ImagePusher
from holdfast.cli.features.releases import commits, following, image_volumes, release_flags
from holdfast.cli.output import write_results
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.api.features.releases.changes import LiveTrees
    from holdfast.api.features.releases.planner import ReleaseDraft
    from holdfast.api.features.releases.publishing import Drafter, ReleaseClient
    from holdfast.api.features.releases.records import ObjectChange

DOCKERFILES = ("Dockerfile", "Containerfile")
UNLIMITED_START_S = 86400.0
"""The time for the start of a pod that `--timeout 0` allows."""
_SITE_FLAGS = (
    "host",
    "redirect",
    "volume",
    "image",
    "port",
    "health_path",
    "replicas",
    "issuer",
    "backup",
)


@click.command("deploy")
@click.argument(
    "folder", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path)
)
@session.flags
@click.option(
    "-f",
    "--file",
    "files",
    multiple=True,
    type=click.Path(allow_dash=True),
    help="Compose file to deploy instead of a folder. Repeat it to override earlier files.",
)
@click.option(
    "--host",
    multiple=True,
    help="Host name of the site. Only the first deploy needs it. May be repeated.",
)
@click.option(
    "--redirect",
    metavar="HOST",
    multiple=True,
    help="Host name that redirects to the site, such as its www form. May be repeated.",
)
@click.option(
    "--volume",
    metavar="PATH",
    multiple=True,
    help="Path in the container whose files outlive releases. With PATH:shared, a new volume is a"
    " replicated one that several nodes can use at once. May be repeated.",
)
@click.option(
    "--name", help="Name of the application. Defaults to that of the folder, image or project."
)
@click.option("--image", default="", help="Run this image instead of building one.")
@click.option(
    "--env-file",
    type=click.Path(path_type=Path),
    help="File of KEY=VALUE lines, which replace those of the previous file. They are kept in a"
    " Secret. With -f, it is read instead of .env.",
)
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    help="Port on which the program serves HTTP. Defaults to the one that the Dockerfile exposes.",
)
@click.option(
    "--health-path",
    help="Path that must answer while a pod gets requests. By default, / must answer once.",
)
@click.option("--replicas", type=click.IntRange(1), help="Number of pods. A new site has one.")
@click.option(
    "--issuer",
    help="Issuer of the certificate, such as cluster-ca, or none. A new site has letsencrypt.",
)
@click.option(
    "--backup/--no-backup",
    default=None,
    help="Back up the namespace before each release command of the Procfile.",
)
@click.option(
    "--builder", type=click.Choice(builders.BUILDERS), help="Program that builds the images."
)
@release_flags.description
@waits.duration_option(
    "--timeout",
    default="5m",
    help="How long the release command and new pods may take, or 0 for no limit.",
)
@write_results.flags
def command(target: ClusterTarget, folder: Path | None, **opts: Any) -> None:
    """Build the Dockerfile in FOLDER, or a Compose project, and serve it with HTTPS.

    A later deploy keeps your edits, and the settings that you omit. If any part of a release fails,
    all of it is rolled back. With `--dry-run=client -o yaml`, it prints the manifests, and pushes
    and changes nothing.
    """
    failures = ErrorCollector()
    source = click.get_current_context().get_parameter_source("timeout")
    is_default = source is ParameterSource.DEFAULT
    opts["start_s"] = 0.0 if is_default else opts["timeout"] or UNLIMITED_START_S
    prepare = _project_preparer if opts["files"] else _site_preparer
    preparer = prepare(target, folder, opts)

    async def work(client: Client) -> None:
        releases, drafter = await preparer(client)
        if opts["dry_run"] == "none":
            await _release(releases, drafter, opts, failures)
        else:
            await _preview(releases, await drafter(()), opts)

    session.run(target, work, MANAGER)
    failures.exit_if_failed()


_Preparer = Callable[["Client"], Awaitable[tuple["ReleaseClient", "Drafter"]]]
"""Checks and builds an application, and returns what is needed to release it."""


def _project_preparer(
    target: ClusterTarget, folder: Path | None, opts: dict[str, Any]
) -> _Preparer:
    if folder is not None:
        raise click.UsageError("-f names the Compose file, so it takes no folder")
    given = [flag for flag in _SITE_FLAGS if opts[flag] or opts[flag] is False]
    for flag in given:
        raise click.UsageError(
            f"--{flag.replace('_', '-')} is for a folder: set it in the Compose file"
        )
    env_names = [str(opts["env_file"])] if opts["env_file"] else []
    options = loader.LoadOptions(
        str(Path.cwd()), dict(os.environ), opts["files"], opts["name"] or "", "", env_names
    )
    files, warn = LocalFiles(), WarningPrinter().warn
    project = loader.load(options, files, warn)
    if not (selected := project.select(())):
        raise click.ClickException(
            f"{project.source}: no service is defined or has an active profile"
        )
    flags = startup.UpOptions(
        build=True,
        no_build=False,
        builder=opts["builder"],
        bind_mounts="auto",
        wait=True,
        timeout_s=opts["timeout"] or None,
        remove_orphans=True,
        allow_detach=opts["allow_detach"],
        force_conflicts=opts["force_conflicts"],
        is_deploy=True,
        start_s=opts["start_s"],
        is_dry_run=opts["dry_run"] != "none",
        private_files=[*files.env_files(), *target.files],
    )

    async def prepare(client: Client) -> tuple[ReleaseClient, Drafter]:
        cluster = await lifecycle.locate(client, target, project.name, ProjectUse.DEPLOY)
        if not flags.is_dry_run:
            session.announce(target, cluster.namespace, f"project {project.name}")
        drafter = await startup.ProjectStartup(cluster, project, selected, flags, warn).prepare()
        return cluster.releases, drafter

    return prepare


def _site_preparer(target: ClusterTarget, folder: Path | None, opts: dict[str, Any]) -> _Preparer:
    requested = _from_flags(target, folder, opts)
    dockerfile = None if requested.image else _dockerfile(folder or Path())
    if dockerfile is not None:
        requested = replace(requested, processes=_read_procfile(dockerfile.parent))
    env_text, warn = opts["env_file"] and _read_text(opts["env_file"]), WarningPrinter().warn

    def describe(site: Site, live: LiveTrees) -> Site:
        if not (site.host or sites.main_host(site.name, live) or copies.original_of(live)):
            raise click.UsageError("the first deploy needs --host, such as --host shop.example.com")
        if env_text is None:
            return site
        with located(str(opts["env_file"])):
            stored = sites.stored_variables(site, live)
            return replace(site, variables=env_files.parse(env_text, os.environ, stored, warn))

    async def prepare(client: Client) -> tuple[ReleaseClient, Drafter]:
        site, application = requested, Application(target.namespace, requested.name, is_site=True)
        if opts["dry_run"] == "none":
            session.announce(target, site.namespace, application.title)
        if await exposure.needs_built_in_class(client):
            site = replace(site, ingress_class=gateway.CLASS_NAME)
        has_pool = bool(site.volumes) and await startup.has_pool(client)
        converting = ConvertOptions(
            site.namespace,
            tools_image=startup.TOOLS_IMAGE,
            has_pool=has_pool,
            start_s=opts["start_s"],
        )
        commit = await commits.describe(str(dockerfile.parent)) if dockerfile else ""
        options = DraftOptions("deploy", commit, opts["allow_detach"], opts["force_conflicts"])

        def drafter_of(site: Site) -> Drafter:
            return operations.deploying(
                client, partial(describe, site), application, converting, options
            )

        if dockerfile is not None:
            await drafter_of(replace(site, image="unbuilt"))(())  # It reports mistakes at once.
            private = [*filter(None, [opts["env_file"]]), *target.files]
            site = await _build(client, site, dockerfile, private, opts)
        return application.releases(client), drafter_of(site)

    return prepare


def _from_flags(target: ClusterTarget, folder: Path | None, opts: dict[str, Any]) -> Site:
    image, served = opts["image"], [*dict.fromkeys(opts["host"])]
    if image and (folder or opts["builder"]):
        raise click.UsageError("--image builds nothing, so it takes no folder and no --builder")
    for flag in ("host", "redirect"):
        for host in opts[flag]:
            if not exposure.is_host(host):
                raise click.UsageError(f'--{flag}: "{host}" is not a lowercase DNS name')
    for host in set(served).intersection(opts["redirect"]):
        raise click.UsageError(f"{host} cannot be both a --host and a --redirect")
    if opts["health_path"] and not opts["health_path"].startswith("/"):
        raise click.UsageError('--health-path must start with "/"')
    paths = {text: text.removesuffix(":shared") for text in opts["volume"]}
    for path in paths.values():
        if not path.startswith("/") or ":" in path or not posixpath.normpath(path).strip("/"):
            raise click.UsageError(
                f'--volume: "{path}" is not a path in the container, such as /app/media'
            )
    source = Path(names.image_repository(image)) if image else (folder or Path()).resolve()
    name = opts["name"] or "-".join(re.findall("[a-z0-9]+", source.name.lower()))
    if names.label(name) or not name[0].isalpha():
        raise click.UsageError(f'"{name}" cannot name a Service: give --name, such as --name web')
    return Site(
        name=name,
        namespace=target.namespace,
        variables=None,
        host=next(iter(served), None),
        more_hosts=served[1:],
        redirects=opts["redirect"],
        backup=opts["backup"],
        volumes=[*dict.fromkeys(map(posixpath.normpath, paths.values()))],
        shared_volumes=[posixpath.normpath(path) for text, path in paths.items() if path != text],
        **{key: opts[key] for key in ("image", "issuer", "port", "health_path", "replicas")},
    )


def _dockerfile(folder: Path) -> Path:
    for name in DOCKERFILES:
        if (folder / name).is_file():
            return folder.resolve() / name
    hint = "name the folder that has one, or give --image"
    for name in loader.FILE_NAMES:
        if (folder / name).is_file():
            hint = f"to deploy its Compose file, give -f {folder / name}"
    raise ApiError(Reason.BAD_REQUEST, f"{folder.resolve()} has no Dockerfile: {hint}")


def _read_text(path: Path) -> str:
    data = LocalFiles().read(str(path))
    with located(str(path)):
        return variables.decode(data)


def _read_procfile(folder: Path) -> dict[str, list[str]]:
    path = folder / "Procfile"
    text = _read_text(path) if path.is_file() else ""
    with located(str(path)):
        return procfiles.parse(text)


async def _build(
    client: Client, site: Site, dockerfile: Path, private: Sequence[Path], opts: dict[str, Any]
) -> Site:
    builder = builders.find(opts["builder"], site.name, "--image")
    pusher, repository = ImagePusher(client, site.namespace), names.STORED_IMAGES + site.name
    platform = next(iter(await pusher.platforms()), "")
    folder, flags = str(dockerfile.parent), [f"--tag={repository}"]
    request = publisher.BuildRequest(folder, dockerfile, flags, platform, private=private)
    async with publisher.build(builder, request, repository, pusher=pusher) as built:
        if opts["dry_run"] == "none":
            click.echo(await built.push(pusher), err=not opts["output"].table)
        else:
            session.warn(f"{built.image} was not pushed, so only a deploy makes it available")
        build = builds.result_of(built, "", "")
    return replace(
        site, image=build.image, build=build, architecture=platform.removeprefix("linux/")
    )


async def _preview(releases: ReleaseClient, draft: ReleaseDraft, opts: dict[str, Any]) -> None:
    for warning in draft.warnings:
        session.warn(warning)
    if opts["dry_run"] == "server":
        await releases.write(draft.changes, dry_run=True)
    if opts["output"].table:
        following.print_changes(draft.changes, opts["dry_run"])
    else:
        _print_objects(releases, draft.changes, opts)


def _print_objects(
    releases: ReleaseClient, written: Sequence[ObjectChange], opts: dict[str, Any]
) -> None:
    """Print manifests that can be edited and applied, or else the objects as they are written."""
    trees = [
        changes.manifest_of(change, releases.namespace)
        if opts["dry_run"] == "client"
        else change.after
        | {"metadata": change.after["metadata"] | {"namespace": releases.namespace}}
        for change in written
        if change.after is not None
    ]
    write_results.show([*map(codec.decode_object, trees)], opts["output"])


async def _release(
    releases: ReleaseClient, drafter: Drafter, opts: dict[str, Any], failures: ErrorCollector
) -> None:
    client, timeout_s = releases.client, opts["timeout"] or None
    draft, _ = await following.publish(
        releases, drafter, timeout_s, failures, prints_lines=opts["output"].table
    )
    _print_objects(releases, draft.changes, opts)
    workloads = [each for each in draft.changes if each.kind in ("Deployment", "Job")]
    awaited = following.awaited_objects(releases, workloads)
    if failures.count or not await waiting.wait_until_ready(client, awaited, timeout_s, failures):
        return
    await image_volumes.warn_of_unmounted(releases, draft)
    ingresses = [each for each in draft.changes if each.kind == "Ingress" and each.after]
    # This comes before the wait, because a certificate needs the DNS record.
    for ingress in ingresses:
        click.echo(
            await exposed_hosts.directions(client, releases.namespace, ingress.name), err=True
        )
    awaited = following.awaited_objects(releases, ingresses)
    if (
        await waiting.wait_until_ready(client, awaited, timeout_s, failures)
        and opts["output"].table
    ):
        _print_urls(draft.changes, opts["host"])


def _print_urls(written: Sequence[ObjectChange], given_hosts: Sequence[str]) -> None:
    result = {change.key: change.after for change in written if change.after is not None}
    for (kind, name), tree in result.items():
        if kind != "Ingress" or hosts.REDIRECT_ANNOTATION in objects.annotations_of(tree):
            continue
        if host := next(iter(given_hosts), sites.main_host(name, result)):
            click.echo(f"{hosts.url_of(tree, host)}/")
