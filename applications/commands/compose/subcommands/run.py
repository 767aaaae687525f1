"""`holdfast compose run`, which runs one command in a new pod of a service."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import click

from holdfast.api.core.v1.core_pb2 import Container, Pod
from holdfast.api.values import text_encoding
from holdfast.applications.commands.app import one_off_pods, process_flags
from holdfast.applications.commands.app.one_off_pods import OneOffOptions
from holdfast.applications.commands.compose import invocation, run_pods, up_flags
from holdfast.applications.commands.images import progress
from holdfast.applications.commands.projects import completers, targets, value_flags
from holdfast.applications.commands.projects.files import LocalFiles
from holdfast.applications.compose import env_files, short_forms
from holdfast.applications.compose.errors import located
from holdfast.applications.operations import containers, services
from holdfast.cli import session
from holdfast.cli.input import generators
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.run_workloads import RunWorkload
    from holdfast.applications.operations.client import ApplicationClient


class _RunFlags(NamedTuple):
    """The flags that change the pod."""

    name: str
    user: str
    workdir: str
    labels: Sequence[str]
    cap_add: Sequence[str]
    cap_drop: Sequence[str]
    volumes: Sequence[str]
    publish: Sequence[str]
    service_ports: bool
    use_aliases: bool


@click.command("run", context_settings={"allow_interspersed_args": False})
@click.argument("service", shell_complete=completers.service_names)
@click.argument("arguments", metavar="[COMMAND [ARG...]]", nargs=-1, type=click.UNPROCESSED)
@click.option("-d", "--detach", is_flag=True, help="Print the container's name, and return.")
@click.option("--rm", is_flag=True, help="Delete the pod after it exits.")
@click.option("--name", default="", help="Name of the container.")
@click.option("--entrypoint", help="Program to run instead of the image's entry point.")
@process_flags.env
@click.option(
    "--env-from-file",
    "env_files",
    multiple=True,
    type=click.Path(),
    help="File of variables to set. May be repeated.",
)
@process_flags.user
@process_flags.workdir
@click.option("-l", "--label", "labels", multiple=True, help="Annotation of the pod, as KEY=VALUE.")
@click.option("--cap-add", multiple=True, help="Linux capability to add. May be repeated.")
@click.option("--cap-drop", multiple=True, help="Linux capability to drop. May be repeated.")
@click.option(
    "-v",
    "--volume",
    "--volumes",
    "volumes",
    multiple=True,
    metavar="[SOURCE:]PATH[:ro]",
    help="Volume, or path of this machine, to mount. May be repeated.",
)
@click.option(
    "-p",
    "--publish",
    multiple=True,
    metavar="[IP:]NODE_PORT:PORT",
    help="Port to publish on the pod's node. May be repeated.",
)
@click.option("-P", "--service-ports", is_flag=True, help="Publish the service's own ports.")
@click.option("--use-aliases", is_flag=True, help="Let the service's names resolve to it too.")
@click.option("--no-deps", is_flag=True, help="Do not start the dependencies of SERVICE.")
@click.option("--build", is_flag=True, help="Build the images first.")
@up_flags.quiet_build
@up_flags.pull
@up_flags.quiet_pull
@click.option("-q", "--quiet", is_flag=True, help="Print no progress.")
@up_flags.remove_orphans
@value_flags.flags
@process_flags.docker_streams
@targets.project_flags
def command(
    target: ClusterTarget,
    service: str,
    arguments: tuple[str, ...],
    entrypoint: str | None,
    **given: Any,
) -> None:
    """Run a command in a new pod of SERVICE, after starting the services that it depends on."""
    from holdfast.applications.commands.compose import run_workloads

    flags = _RunFlags(*(given[name] for name in _RunFlags._fields))
    if flags.service_ports and flags.publish:
        raise click.UsageError("--service-ports and --publish are incompatible")
    with located("--entrypoint"):
        program = None if entrypoint is None else short_forms.command(entrypoint)
    variables = _read_variables(given["env_files"]) | process_flags.variables(given["env"])
    no_tty, extras = given["no_tty"] or not given["tty"], _extras(flags)
    if given["quiet"]:
        progress.silence()
    is_quiet = given["quiet_build"] or progress.mode() == "quiet"
    preparation = up_flags.UpFlags.of(given | {"quiet_build": is_quiet})

    async def work(cluster: ApplicationClient) -> None:
        process_flags.announce(target, cluster.namespace, cluster.title)
        if flags.name:
            await run_pods.check_name(cluster, flags.name)
        with contextlib.redirect_stdout(sys.stderr):  # Standard output belongs to the program.
            workload = await run_workloads.prepare(cluster, target, service, preparation)
        pod = one_off_pods.pod_for(workload.message, workload.container, arguments, program)
        await _customize(cluster, pod, extras, workload, flags)
        options = OneOffOptions(
            variables, no_tty, given["rm"], given["interactive"], workload.secrets
        )
        if not given["detach"]:
            click.get_current_context().exit(await one_off_pods.run(cluster, pod, options))
        click.echo(await _start(cluster, pod, options))

    invocation.run(target, invocation.project_name(), work)


def _read_variables(paths: Sequence[str]) -> dict[str, str]:
    found: dict[str, bytes] = {}
    for path in paths:
        with located(path):
            text = text_encoding.decode(LocalFiles().read(path))
            found |= env_files.parse(text, os.environ, {}, session.warn)
    return {name: value.decode(errors="surrogateescape") for name, value in found.items()}


def _extras(flags: _RunFlags) -> Container:
    """Return what the flags add to the container. It checks them before anything starts."""
    extras = Container(workingDir=flags.workdir or None)
    for field, given in (("add", flags.cap_add), ("drop", flags.cap_drop)):
        for name in given:
            getattr(extras.securityContext.capabilities, field).append(
                name.upper().removeprefix("CAP_")
            )
    run_pods.publish(extras, flags.publish)
    generators.parse_pairs(flags.labels, "--label")
    with located("--volume"):
        for text in flags.volumes:
            short_forms.volume(text)
    return extras


async def _customize(
    cluster: ApplicationClient, pod: Pod, extras: Container, workload: RunWorkload, flags: _RunFlags
) -> None:
    from holdfast.applications.commands.compose import run_workloads

    run_pods.extend(pod, extras, workload.message)
    pod.metadata.annotations.update(generators.parse_pairs(flags.labels, "--label"))
    if flags.name:
        run_pods.set_name(pod, flags.name)
    if flags.use_aliases:
        run_pods.use_aliases(pod, workload.message)
    if flags.service_ports:
        run_pods.use_service_ports(pod, workload.message)
    if flags.volumes:
        claims = await run_workloads.declared_claims(cluster)
        await run_pods.mount(cluster, pod, flags.volumes, claims)
    if user := flags.user or workload.user:
        await run_pods.set_user(cluster, pod, user)


async def _start(cluster: ApplicationClient, pod: Pod, options: OneOffOptions) -> str:
    """Return the name of the container once it has started."""
    started = await one_off_pods.start(cluster, pod, options)
    found = containers.containers_in(cluster.name, await services.list_all(cluster), [started])
    return next(each.name for each in found if not each.number)
