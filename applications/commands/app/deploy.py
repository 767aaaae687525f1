"""`holdfast deploy`: build a folder or a Compose project, and release it."""

from __future__ import annotations

import contextlib
import os
import posixpath
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from holdfast.api.applications.v1.applications_pb2 import ReleaseOptions
from holdfast.api.errors import ApiError, Reason
from holdfast.api.features.gateway import exposure
from holdfast.api.values import names
from holdfast.applications.commands.images import build_flags
from holdfast.applications.commands.images.builder import open_builder
from holdfast.applications.commands.projects import site_folders, sources, targets, value_flags
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.applications.commands.releases import bind_flags, release_flags
from holdfast.applications.compose import env_files, procfiles, variables
from holdfast.applications.compose.errors import located
from holdfast.applications.compose.known_values import KnownValues
from holdfast.applications.compose.reading import HostFlags
from holdfast.applications.model import descriptions, layouts
from holdfast.cli import session
from holdfast.cli.features.images import builders, publisher
from holdfast.cli.session import ClusterTarget, WarningPrinter

if TYPE_CHECKING:
    from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
    from holdfast.api.client import Client
    from holdfast.applications.commands.projects.site_folders import SiteFolder
    from holdfast.applications.commands.releases.preparation import ApplicationSource, DeployedState
    from holdfast.applications.commands.releases.release_flags import ChangeOptions
    from holdfast.applications.compose import loader
    from holdfast.applications.compose.description import SiteFlags
    from holdfast.applications.compose.site_values import SiteValues
    from holdfast.applications.model.descriptions import Description
    from holdfast.applications.operations.client import ApplicationClient

_SITE_FLAGS = ("volume", "image", "replicas", "update_order", "backup")

_Locator = Callable[
    ["Client", ReleaseOptions], Awaitable[tuple["ApplicationClient", "ApplicationSource"]]
]
"""Finds the application that the flags name, and adds to the options of its release."""


@dataclass(frozen=True, slots=True)
class DeployOptions:
    """The flags of `deploy`."""

    files: Sequence[str]
    host: Sequence[str]
    redirect: Sequence[str]
    service: str
    volume: Sequence[str]
    name: str | None
    image: str
    env_file: Path | None
    port: int | None
    health_path: str | None
    passthrough: bool | None
    replicas: int | None
    update_order: str | None
    issuer: str | None
    backup: bool | None
    profiles: Sequence[str]
    builder: str | None
    build_args: Mapping[str, str]
    no_cache: bool
    build: bool
    no_build: bool
    bind_mounts: str
    bind_nodes: Sequence[str]
    allow_host_removal: bool
    force_conflicts: bool
    verbose: bool
    release: ChangeOptions

    @property
    def is_dry_run(self) -> bool:
        """Whether images are only built, and nothing is written."""
        return bool(self.release.dry_run)

    @property
    def site_flag(self) -> str:
        """The first of the given flags that only a folder or an image takes, or ""."""
        given = {flag: getattr(self, flag) for flag in _SITE_FLAGS}
        flag = next((flag for flag, value in given.items() if value or value is False), "")
        return flag and f"--{flag.replace('_', '-')}"

    @property
    def host_flags(self) -> HostFlags:
        """The flags that say how to serve a project."""
        hosts, redirects = [*dict.fromkeys(self.host)], [*dict.fromkeys(self.redirect)]
        return HostFlags(
            hosts,
            redirects,
            self.service,
            self.port,
            self.issuer or None,
            self.health_path,
            self.passthrough,
        )

    @property
    def project_flag(self) -> str:
        """The first of the given flags that only a Compose file takes, or ""."""
        given = {
            "--service": self.service,
            "--passthrough": self.passthrough is not None,
            "--profile": self.profiles,
            "--bind-mounts": self.bind_mounts != "auto",
            "--bind-node": self.bind_nodes,
        }
        return next(filter(given.get, given), "")

    @property
    def build_flag(self) -> str:
        """The first of the given flags that only a build takes, or ""."""
        given = {"--build": self.build, "--build-arg": self.build_args, "--no-cache": self.no_cache}
        return "--builder" if self.builder else next(filter(given.get, given), "")

    def announce(self, target: ClusterTarget, application: ApplicationClient) -> None:
        """Name the application before any question about it, unless only manifests are printed."""
        if not (self.is_dry_run and self.release.manifests):
            session.announce(target, application.namespace, application.title)

    def report_push(self, summary: str) -> None:
        """Print a line that must not get into the output of `-o`."""
        click.echo(summary, err=not self.release.is_text)


@click.command("deploy")
@click.argument(
    "folder", required=False, type=click.Path(exists=True, file_okay=False, path_type=Path)
)
@targets.option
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
    help="Host name of the site. Only the first deploy needs it. May be repeated. For a Compose"
    " file, none stops serving it.",
)
@click.option(
    "--service",
    default="",
    help="Service of the Compose file that gets --host. Defaults to the one with the web port.",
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
    help="File of KEY=VALUE lines, which the first deploy stores. With -f, it is read instead of"
    " .env.",
)
@click.option(
    "--port",
    type=click.IntRange(1, 65535),
    help="Port on which the program serves HTTP. Defaults to the one that the Dockerfile exposes,"
    " or that the Compose file publishes.",
)
@click.option(
    "--health-path",
    help="Path that must answer while a pod gets requests. By default, / must answer once.",
)
@click.option(
    "--passthrough/--no-passthrough",
    default=None,
    help="Pass HTTPS on unopened to a service of the Compose file that has its own certificate. It"
    " then cannot learn a visitor's address.",
)
@click.option("--replicas", type=click.IntRange(1), help="Number of pods. A new site has one.")
@click.option(
    "--update-order",
    type=click.Choice(["start-first", "stop-first"]),
    help="Whether a new pod starts before the old one stops. By default it does, unless the old one"
    " is the only writer of a volume.",
)
@click.option(
    "--issuer",
    help="Issuer of the certificate, such as cluster-ca, or none. A new site has letsencrypt.",
)
@click.option(
    "--backup/--no-backup",
    default=None,
    help="Back up the namespace before each release command of the Procfile.",
)
@click.option("--profile", "profiles", multiple=True, help="Profile to enable. May be repeated.")
@build_flags.flags
@click.option("--verbose", is_flag=True, help="Show the builder's output also if it succeeds.")
@bind_flags.mode
@bind_flags.nodes
@release_flags.deploy
def command(target: ClusterTarget, folder: Path | None, **flags: Any) -> None:
    """Build the Dockerfile in FOLDER, or a Compose project, and serve it with HTTPS.

    Without FOLDER or -f, it deploys the Compose file of this folder, unless there is none or the
    application was deployed from the Dockerfile. A file with environments needs --to.

    A later deploy keeps your edits, and the settings that you omit. If any part of a release fails,
    the previous code and settings return, but not the previous data. In a terminal, it returns ten
    seconds after the release is live, and otherwise when the release has ended.
    `--dry-run=client -o yaml` prints the manifests.
    """
    from holdfast.applications.commands.releases import following, preparation

    options, warn = DeployOptions(**flags), WarningPrinter().warn
    settings = preparation.settings_of(
        options.release,
        allow_host_removal=options.allow_host_removal,
        force_conflicts=options.force_conflicts,
    )
    settings.forceReplicas = options.replicas is not None
    env_names = [str(options.env_file)] if options.env_file else []
    loading = replace(
        targets.load_options(),
        files=options.files,
        name=options.name or "",
        env_files=env_names,
        profiles=options.profiles,
        finds_override=False,
    )
    if options.no_build and options.build_flag:
        raise click.UsageError(f"--no-build and {options.build_flag} cannot be used together")
    _check_hosts(options)
    if _is_project(target, loading, folder, options):
        if options.site_flag:
            raise click.UsageError(
                f"{options.site_flag} is for a folder: set it in the Compose file"
            )
        chosen = targets.resolve(target, loading, need=targets.EnvironmentNeed.ALWAYS)
        target, locate = chosen.cluster, _read_project(chosen, loading, options, warn)
    else:
        locate = _read_site(target, folder, options, warn)

    async def work(client: Client) -> None:
        application, source = await locate(client, settings)
        request = await preparation.prepare(
            application, source, settings, warn, is_offline=options.release.dry_run == "client"
        )
        if options.host_flags.is_given:
            _report_choice(request.spec.description)
        await following.change(application, request, options.release)

    session.run(target, work, session.APPLY_MANAGER)


def _check_hosts(options: DeployOptions) -> None:
    for flag, hosts in (("host", options.host), ("redirect", options.redirect)):
        for host in hosts:
            if not exposure.is_host(host):
                raise click.UsageError(f'--{flag}: "{host}" is not a lowercase DNS name')
    if both := sorted({*options.host} & {*options.redirect}):
        raise click.UsageError(f"{both[0]} cannot be both a --host and a --redirect")
    if options.health_path and not options.health_path.startswith("/"):
        raise click.UsageError('--health-path must start with "/"')


def _report_choice(spec: ApplicationSpec) -> None:
    """Say which service and port of a project the flags have led to."""
    for service in (each for each in spec.services if each.http.fromFlags):
        http = service.http
        port = f"port {http.port}" if http.port else "the image's port"
        text = f"{', '.join(http.hosts)} goes to {port} of the service {service.name}"
        advice = "To choose another, add --service and --port"
        if http.passthrough:
            text += ", which gets HTTPS unopened and needs its own certificate"
            advice = "For it to learn the visitors' addresses, add --no-passthrough"
        elif http.port and http.port == http.httpsPort:
            text += (
                " over HTTPS. It sees the gateway's address, and the visitor's in X-Forwarded-For"
            )
            advice = "If it serves only plain HTTP, add --port with that port, such as --port 80"
        click.echo(f"{text}. {advice}.", err=True)


def _is_project(
    target: ClusterTarget, loading: loader.LoadOptions, folder: Path | None, options: DeployOptions
) -> bool:
    """Return whether to deploy a Compose file. Only `deploy` without -f asks the cluster."""
    from holdfast.applications.commands.projects import project_lookup
    from holdfast.applications.operations import operations

    if options.files or loading.target:
        if folder is not None:
            flag = "-f names" if options.files else "--to names an environment of"
            raise click.UsageError(f"{flag} the Compose file, so it takes no folder")
        return True
    file, has_dockerfile = sources.compose_file_in(Path()), bool(sources.dockerfile_in(Path()))
    if folder is not None or options.image or file is None:
        return False
    has_host_flags = options.host_flags.is_given
    if options.project_flag or options.site_flag or (has_host_flags and not has_dockerfile):
        return bool(options.project_flag) or not has_dockerfile
    outline = targets.read_outline(loading)
    has_environments = bool(outline and outline.environments)
    if has_environments and not has_dockerfile:
        return True

    async def observe(client: Client) -> sources.DeployedForms:
        name = options.name or sources.site_name(Path.cwd())
        deployed = await sources.observe_site(client, target.namespace, name)
        if has_environments:  # The refusal that follows lists them.
            return deployed._replace(has_project=not has_host_flags)
        if outline is None or deployed.site_runs or not has_dockerfile:
            return deployed
        project = await project_lookup.locate(client, target, outline.name, ProjectUse.DEPLOY)
        if has_host_flags and (latest := await operations.latest_description(project)):
            served = (each.http.fromFlags for each in latest.spec.services)
            return deployed._replace(has_project=any(served))
        return deployed._replace(has_project=project.stored is not None)

    deployed = session.run(target, observe)
    if has_host_flags and not (deployed.site_runs or deployed.has_site or deployed.has_project):
        session.warn(f"this deploys the Dockerfile alone. To deploy {file}, add `-f {file}`")
        return False
    return sources.means_project(deployed, str(file), has_dockerfile=has_dockerfile)


@contextlib.contextmanager
def _naming_the_override(loading: loader.LoadOptions) -> Iterator[None]:
    """Mention the override file in an error that it might end.

    Some ready-made files are complete only with the override file, which a deploy leaves out.
    """
    from holdfast.applications.compose import loader

    try:
        yield
    except ApiError as error:
        main = sources.compose_file_in(Path())
        override = next((name for name in loader.OVERRIDE_NAMES if Path(name).is_file()), "")
        is_main_only = all(Path(each) == main for each in loading.files)
        if loading.target or not (main and override and is_main_only):
            raise
        hint = f"A deploy reads {override} only with `-f {main} -f {override}`"
        raise ApiError(error.reason, f"{error.message}\n{hint}") from None


def _read_project(
    chosen: targets.ApplicationTarget,
    loading: loader.LoadOptions,
    options: DeployOptions,
    warn: Callable[[str], None],
) -> _Locator:
    from holdfast.applications.commands.projects import known_values, project_lookup
    from holdfast.applications.commands.releases import startup

    async def locate(
        client: Client, settings: ReleaseOptions
    ) -> tuple[ApplicationClient, ApplicationSource]:
        application = await project_lookup.locate(
            client, chosen.cluster, chosen.name, ProjectUse.DEPLOY
        )
        await chosen.check_name(application := chosen.annotate(application))
        options.announce(chosen.cluster, application)
        files = LocalFiles()
        with _naming_the_override(loading):
            project = await known_values.load_for_release(
                application, loading, files, warn, is_deploy=True
            )
        startup.check_profiles(project, options.profiles)
        building = startup.ProjectBuildOptions(
            build=options.build,
            no_build=options.no_build,
            builder=options.builder,
            bind_mounts=options.bind_mounts,
            bind_nodes=options.bind_nodes,
            is_deploy=True,
            report_push=None if options.is_dry_run else options.report_push,
            private_files=[*files.env_files(), *chosen.cluster.files],
            host_flags=options.host_flags,
            build_args=options.build_args,
            no_cache=options.no_cache,
            is_quiet=not options.verbose,
            prints_plan=options.is_dry_run and not options.release.manifests,
        )
        selected = startup.select(project, ())
        source = await startup.open_project(application, project, selected, building, warn)
        settings.inactiveServices.extend(source.left_out)
        return application, source

    return locate


def _read_site(
    target: ClusterTarget, folder: Path | None, options: DeployOptions, warn: Callable[[str], None]
) -> _Locator:
    from holdfast.applications.operations import client as applications

    if options.project_flag:
        raise click.UsageError(f"{options.project_flag} is for a Compose file: add -f")
    site = _from_flags(target, folder, options)
    dockerfile = None if site.image or options.no_build else _dockerfile(folder or Path())
    if dockerfile is not None:
        site = site._replace(processes=_read_procfile(dockerfile.parent), is_built=True)
    env_text = None if options.env_file is None else _read_text(options.env_file)
    built = site_folders.inspect(dockerfile.parent) if dockerfile else None
    private = [*filter(None, [options.env_file]), *target.files]

    async def locate(
        client: Client, settings: ReleaseOptions
    ) -> tuple[ApplicationClient, ApplicationSource]:
        application = await applications.locate(client, site.namespace, layouts.site(site.name))
        options.announce(target, application)
        # The leader takes these from what is in effect when the release's turn comes.
        given = site._replace(variables=None if env_text is None else {})
        settings.keptSettings.extend(given.omitted)
        values = None
        if options.env_file is not None and env_text is not None:
            values = await _site_values(application, options.env_file, env_text, warn)
        source = _SiteSource(application, site, options, dockerfile, built, values, private, warn)
        return application, source

    return locate


async def _site_values(
    application: ApplicationClient, path: Path, text: str, warn: Callable[[str], None]
) -> SiteValues:
    """Return the variables that a site gets from its env file, and ask if that must be."""
    from holdfast.applications.compose.site_values import SiteValues
    from holdfast.applications.operations import operations
    from holdfast.applications.operations.variables import read_stored

    stored, previous = (
        await read_stored(application),
        await operations.latest_description(application),
    )
    running = (await application.observe()).stored_variables(application.identity, application.name)
    with located(str(path)):
        given = env_files.parse(text, os.environ, running, warn)
    known, is_tracked = KnownValues(stored.values), LocalFiles().is_tracked(str(path))
    values = SiteValues(known, previous, str(path), given, is_tracked=is_tracked)
    if values.ledger.disagreements:
        known = values.ledger.answered(value_flags.answer(values.ledger.disagreements))
        values = SiteValues(known, previous, str(path), given, is_tracked=is_tracked)
    return values


@dataclass(slots=True)
class _SiteSource:
    """The `ApplicationSource` of a folder or an image."""

    application: ApplicationClient
    site: SiteFlags
    options: DeployOptions
    dockerfile: Path | None
    folder: SiteFolder | None
    values: SiteValues | None
    private: Sequence[Path]
    warn: Callable[[str], None]

    @property
    def directory(self) -> str:
        return str(self.dockerfile.parent) if self.dockerfile else ""

    def describe(self, state: DeployedState) -> tuple[Description, list[str]]:
        from holdfast.applications.compose.description import describe_site
        from holdfast.applications.model import build_arguments, objects, overrides

        site, previous = self.site, state.previous
        if previous is None and self.options.no_build and not site.image:
            raise click.UsageError(
                f"the site {site.name} has no image yet: give --image, or omit --no-build"
            )
        if previous is None and not site.host:
            raise click.UsageError("the first deploy needs --host, such as --host shop.example.com")
        if not site.image:
            running = previous and descriptions.service_of(previous.spec, site.name).image
            site = site._replace(image=running or "placeholder")
        if previous is not None:
            live = objects.hosts_of(state.observed.live.get(("Ingress", site.name)))
            described = descriptions.hosts_of(previous, site.name).hosts
            site = site._replace(edited_hosts=[host for host in live if host not in described])
        describe = self.values.describe if self.values else describe_site
        description, warnings = describe(site, previous)
        if self.folder is not None:
            own = overrides.own_values(description, site.name)
            own.folder = self._record_of(self.folder, own.folder)
        arguments = build_arguments.digests_of({}, self.options.build_args)
        built = {site.image: arguments} if self.dockerfile else {}
        return build_arguments.recorded(description, previous, built), warnings

    def _record_of(self, folder: SiteFolder, earlier: str) -> str:
        """Return the folder to record. Raises ApiError if only its name has led to this site."""
        is_meant = self.options.name or self.options.host or folder.is_recorded_as(earlier)
        if earlier and not is_meant:
            name = self.site.name
            raise ApiError(
                Reason.BAD_REQUEST,
                f"the site {name} was built from another folder of that name. To replace its code,"
                f" add --name {name}. For a separate site, give another --name, and its --host",
            )
        return folder.record(earlier)

    async def build(self, _state: DeployedState) -> None:
        from holdfast.applications.commands.images import builds

        if self.dockerfile is None:
            return
        options, repository = self.options, names.STORED_IMAGES + self.site.name
        program = builders.find(options.builder, self.site.name, "--image")
        report = None if options.is_dry_run else options.report_push
        async with open_builder(program, self.application, report) as builder:
            platform = next(iter(builder.platforms), "")
            flags, environment = builds.pass_arguments(options.build_args)
            flags += ["--no-cache"] * options.no_cache
            quiet_name = "" if options.verbose else self.site.name
            request = publisher.BuildRequest(
                self.directory,
                self.dockerfile,
                flags,
                platform,
                environment,
                self.private,
                quiet_name,
                tags=[repository],
            )
            image = await builder.build(request, repository)
        if options.is_dry_run and options.release.manifests:
            self.warn(f"{image} was not pushed, so only a deploy makes it available")
        self.site = self.site._replace(image=image, architecture=platform.removeprefix("linux/"))


def _from_flags(target: ClusterTarget, folder: Path | None, options: DeployOptions) -> SiteFlags:
    from holdfast.applications.compose.description import SiteFlags

    image, served = options.image, [*dict.fromkeys(options.host)]
    if image and (folder or options.builder):
        raise click.UsageError("--image builds nothing, so it takes no folder and no --builder")
    if image and options.build_flag:
        raise click.UsageError(f"--image builds nothing, so it takes no {options.build_flag}")
    paths = {text: text.removesuffix(":shared") for text in options.volume}
    for path in paths.values():
        if not path.startswith("/") or ":" in path or not posixpath.normpath(path).strip("/"):
            raise click.UsageError(
                f'--volume: "{path}" is not a path in the container, such as /app/media'
            )
    source = Path(names.image_repository(image)) if image else (folder or Path()).resolve()
    name = options.name or sources.site_name(source)
    if names.label(name) or not name[0].isalpha():
        raise click.UsageError(f'"{name}" cannot name a Service: give --name, such as --name web')
    return SiteFlags(
        name=name,
        image=image,
        host=next(iter(served), None),
        more_hosts=served[1:],
        redirects=options.redirect,
        issuer=options.issuer,
        port=options.port,
        health_path=options.health_path,
        update_order=options.update_order,
        replicas=options.replicas,
        volumes=[*dict.fromkeys(map(posixpath.normpath, paths.values()))],
        shared_volumes=[posixpath.normpath(path) for text, path in paths.items() if path != text],
        backup=options.backup,
        namespace=target.namespace,
    )


def _dockerfile(folder: Path) -> Path:
    if found := sources.dockerfile_in(folder.resolve()):
        return found
    hint = "name the folder that has one, or give --image"
    if other := sources.compose_file_in(folder):
        hint = f"to deploy its Compose file, give -f {other}"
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
