"""`holdfast deploy`: build a folder, push the image, and apply the objects that serve it."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api import codec, escapes, names
from holdfast.api.bulk import lookups, pending_references
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import exposure, gateway
from holdfast.api.rollout import history
from holdfast.api.rpc.v1.log_search_pb2 import LogSearchRequest
from holdfast.cli import session, waits
from holdfast.cli.apply import waiting, writes
from holdfast.cli.apply.options import ApplyOptions
from holdfast.cli.commands.apply import MANAGER
from holdfast.cli.failures import ErrorCollector
from holdfast.cli.features.gateway import exposed_hosts
from holdfast.cli.features.images import _redeploy, builders, publisher
from holdfast.cli.features.images import site as sites
from holdfast.cli.features.images.push import ImagePusher
from holdfast.cli.features.images.site import Site
from holdfast.cli.input import data_sources
from holdfast.cli.input.manifests import ObjectManifest
from holdfast.cli.output import diagnosis, write_results
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.api.client import Client

DOCKERFILES = ("Dockerfile", "Containerfile")


@click.command("deploy")
@click.argument(
    "folder", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path)
)
@session.flags
@click.option("--host", help="Host name of the site. Only the first deploy needs it.")
@click.option("--name", help="Name of the objects. Defaults to that of the folder or image.")
@click.option("--image", default="", help="Run this image instead of building one.")
@click.option(
    "--env-file",
    type=click.Path(path_type=Path),
    help="File of KEY=VALUE lines, which replace the site's variables. They are kept in a Secret.",
)
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    help="Port on which the program serves HTTP. Defaults to the one that the Dockerfile exposes.",
)
@click.option(
    "--health-path",
    help="Path that must answer before a pod gets requests. By default, the port must be open.",
)
@click.option("--replicas", type=click.IntRange(1), help="Number of pods. A new site has one.")
@click.option(
    "--issuer",
    help="Issuer of the certificate, such as cluster-ca, or none. A new site has letsencrypt.",
)
@click.option(
    "--builder", type=click.Choice(builders.BUILDERS), help="Program that builds the image."
)
@waits.duration_option(
    "--timeout", default="5m", help="How long to wait for the pods, and for the site."
)
@write_results.flags
def command(target: ClusterTarget, folder: Path | None, **opts: Any) -> None:
    """Build the Dockerfile in FOLDER, run it in the cluster, and serve it with HTTPS.

    A later deploy keeps the settings that you omit. A release that fails is rolled back. With
    `--dry-run=client -o yaml`, it prints the manifests, and pushes and changes nothing.
    """
    site, failures = _from_flags(target, folder, opts), ErrorCollector()
    dockerfile = None if site.image else _dockerfile(folder or Path())

    async def work(client: Client) -> None:
        wanted, existing = await _with_cluster_settings(client, site)
        if dockerfile:
            built = await _build(client, wanted, dockerfile, opts)
            # Somebody may have edited the objects during the build.
            wanted, existing = await _with_cluster_settings(
                client, replace(site, image=built.image, architecture=built.architecture)
            )
            wanted = replace(wanted, port=wanted.port or built.port)
        objects = _manifests(_require_port(wanted))
        for index, item in enumerate(objects):
            if (current := existing.get(item.key)) is not None:
                objects[index], existing[item.key] = _redeploy.rebase(wanted, item, current)
        _warn_of_kept_settings(objects, existing)
        if opts["dry_run"] == "client" and not opts["output"].table:
            write_results.show([(item.kind, item.message) for item in objects], opts["output"])
            return
        await _write(client, objects, existing, opts, failures)
        if opts["dry_run"] == "none" and not failures.count:
            await _await_site(client, objects, opts, failures)

    session.run(target, work, MANAGER)
    failures.exit_if_failed()


def _from_flags(target: ClusterTarget, folder: Path | None, opts: dict[str, Any]) -> Site:
    image, host = opts["image"], opts["host"]
    if image and (folder or opts["builder"]):
        raise click.UsageError("--image builds nothing, so it takes no folder and no --builder")
    if host is not None and not exposure.is_host(host):
        raise click.UsageError(f'--host: "{host}" is not a lowercase DNS name')
    if opts["health_path"] and not opts["health_path"].startswith("/"):
        raise click.UsageError('--health-path must start with "/"')
    source = Path(names.image_repository(image)) if image else (folder or Path()).resolve()
    name = opts["name"] or "-".join(re.findall("[a-z0-9]+", source.name.lower()))
    if names.label(name) or not name[0].isalpha():
        raise click.UsageError(f'"{name}" cannot name a Service: give --name, such as --name web')
    return Site(
        name=name,
        namespace=target.namespace,
        variables=opts["env_file"] and data_sources.parse_env_file(opts["env_file"]),
        **{
            key: opts[key] for key in ("image", "host", "issuer", "port", "health_path", "replicas")
        },
    )


def _dockerfile(folder: Path) -> Path:
    for name in DOCKERFILES:
        if (folder / name).is_file():
            return folder.resolve() / name
    message = f"{folder.resolve()} has no Dockerfile: name the folder that has one, or give --image"
    raise ApiError(Reason.BAD_REQUEST, message)


def _manifests(site: Site) -> list[ObjectManifest]:
    return [ObjectManifest(*codec.decode_object(tree), tree, "") for tree in sites.manifests(site)]


async def _with_cluster_settings(client: Client, site: Site) -> tuple[Site, lookups.ObjectsByKey]:
    keys = [item.key for item in _manifests(replace(site, variables={}))]
    existing = await lookups.get_existing(client, keys)
    for key, found in existing.items():
        if found.metadata.labels.get(sites.MANAGED_BY) != sites.MANAGER:
            message = (
                f'{key.resource} "{key.name}" exists, and `deploy` did not create it: give'
                f" another --name"
            )
            raise ApiError(Reason.ALREADY_EXISTS, message)
    if await exposure.needs_built_in_class(client):
        site = replace(site, ingress_class=gateway.CLASS_NAME)
    _, deployment, _, ingress = map(existing.get, keys)
    site = sites.with_previous(site, deployment, ingress)
    if not site.host:
        raise click.UsageError("the first deploy needs --host, such as --host shop.example.com")
    return site, existing


def _warn_of_kept_settings(objects: list[ObjectManifest], existing: lookups.ObjectsByKey) -> None:
    *_, deployment, _, ingress = objects
    if not deployment.message.spec.replicas:
        click.echo("warning: the site is scaled to 0 pods: give --replicas to start it", err=True)
    old = existing.get(ingress.key)
    if old is not None and 1 < len(old.spec.rules) < len(ingress.message.spec.rules):
        edit = f"holdfast edit ingress {ingress.name} -n {ingress.namespace}"
        click.echo(f"warning: the site keeps its other hosts. To remove one: {edit}", err=True)


async def _write(
    client: Client,
    objects: list[ObjectManifest],
    existing: lookups.ObjectsByKey,
    opts: dict[str, Any],
    failures: ErrorCollector,
) -> None:
    """Apply the manifests. `run_apply` would read the objects again, and revert a newer edit."""
    options, written = ApplyOptions(dry_run=opts["dry_run"], output=opts["output"]), []
    pending_references.correct_warnings(client, objects)
    for chunk in writes.batches(objects):
        for result in await writes.apply_batch(client, chunk, existing, options):
            if isinstance(result, ApiError):
                failures.record(result)
                continue
            written.append((result.kind, result.after))
            if options.prints_lines:
                line = (result.kind, result.key.name, result.verb, options.dry_run)
                click.echo(write_results.format_line(*line))
    write_results.show(written, opts["output"])


def _require_port(site: Site) -> Site:
    if site.port is None:
        raise click.UsageError("give --port, because no single EXPOSE line names the port")
    return site


async def _build(client: Client, site: Site, dockerfile: Path, opts: dict[str, Any]) -> Site:
    builder = builders.find(opts["builder"], site.name, "--image")
    pusher, repository = ImagePusher(client, site.namespace), names.STORED_IMAGES + site.name
    platform = next(iter(await pusher.platforms()), "")
    flags = f"--file={dockerfile}", f"--tag={repository}"
    request = publisher.BuildRequest(str(dockerfile.parent), flags, platform)
    async with publisher.build(builder, request, repository) as built:
        # A port that the user has chosen stays, even if a base image exposes another.
        port = site.port or sites.exposed_port(built.archive.images[0].config)
        site = _require_port(replace(site, image=built.image, port=port))
        if opts["dry_run"] == "none":
            click.echo(await built.push(pusher), err=not opts["output"].table)
    return replace(site, architecture=platform.removeprefix("linux/"))


async def _await_site(
    client: Client, objects: list[ObjectManifest], opts: dict[str, Any], failures: ErrorCollector
) -> None:
    *_, deployment, _, ingress = objects

    async def is_ready(item: ObjectManifest) -> bool:
        awaited = [waiting.AwaitedObject(item.kind, item.key)]
        return await waiting.wait_until_ready(client, awaited, opts["timeout"] or None, failures)

    if not await is_ready(deployment):
        for line in await _log_of_rolled_back_release(client, deployment):
            click.echo(escapes.printable(line), err=True)
        return
    # This comes before the wait, because a certificate needs the DNS record.
    click.echo(await exposed_hosts.directions(client, ingress.namespace, ingress.name), err=True)
    if await is_ready(ingress) and opts["output"].table:
        spec = ingress.message.spec
        click.echo(f"{'https' if spec.tls else 'http'}://{opts['host'] or spec.rules[0].host}/")


async def _log_of_rolled_back_release(client: Client, deployment: ObjectManifest) -> list[str]:
    """Return the end of the failed pods' log, which `why` no longer shows after a rollback."""
    namespace = deployment.namespace
    _, revisions = await history.fetch_revisions(
        client, deployment.kind, namespace, deployment.name
    )
    failed = revisions[-1][1] if revisions else None
    if failed is None or "rolled back" not in history.outcome_of(failed):
        return []
    selector = f"{history.HASH_LABEL}={failed.metadata.labels.get(history.HASH_LABEL)}"
    request = LogSearchRequest(
        namespace=namespace, label_selector=selector, tail_lines=diagnosis.LOG_LINES
    )
    return await diagnosis.search_excerpt(client, request, f"-l {selector}")
