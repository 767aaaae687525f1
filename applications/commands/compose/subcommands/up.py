"""`holdfast compose up`, which releases a project and then follows its containers."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

import click

from holdfast.applications.commands.compose import invocation, up_flags
from holdfast.applications.commands.compose.up_flags import UpFlags, UpRequest
from holdfast.applications.commands.projects import completers, targets
from holdfast.applications.commands.projects.project_targets import ProjectUse
from holdfast.cli.session import ClusterTarget
from holdfast.cli.waits import parse_timeout

if TYPE_CHECKING:
    from holdfast.applications.commands.compose.attachment import AttachedUpOptions
    from holdfast.applications.operations.client import ApplicationClient

_NEED_ATTACHMENT = (
    "abort_on_container_exit",
    "abort_on_container_failure",
    "exit_code_from",
    "attach",
    "attach_dependencies",
    "watch",
)


@click.command("up")
@invocation.services_argument
@click.option("-d", "--detach", is_flag=True, help="Return once the services have started.")
@click.option("--wait", is_flag=True, help="Return once the services are healthy or complete.")
@click.option(
    "--wait-timeout",
    "timeout_s",
    type=parse_timeout,
    default="5m",
    metavar="DURATION",
    help="How long -d and --wait wait, or 0 for no limit. Defaults to 5m.",
)
@click.option("--no-start", is_flag=True, help="Create the services without starting them.")
@click.option("--no-deps", is_flag=True, help="Do not start the dependencies of SERVICE.")
@click.option(
    "--always-recreate-deps", is_flag=True, help="Replace the containers of the dependencies."
)
@click.option(
    "-V",
    "--renew-anon-volumes",
    is_flag=True,
    help="Replace the containers, and delete the data in their anonymous volumes.",
)
@invocation.timeout_flag
@click.option(
    "--abort-on-container-exit", is_flag=True, help="Stop the services when a container exits."
)
@click.option(
    "--abort-on-container-failure", is_flag=True, help="Stop the services when a container fails."
)
@click.option(
    "--exit-code-from",
    default="",
    metavar="SERVICE",
    shell_complete=completers.service_names,
    help="Exit with this service's code. Implies --abort-on-container-exit.",
)
@click.option(
    "--attach", multiple=True, metavar="SERVICE", help="Print only its logs. May be repeated."
)
@click.option(
    "--no-attach", multiple=True, metavar="SERVICE", help="Do not print its logs. May be repeated."
)
@click.option(
    "--attach-dependencies", is_flag=True, help="Also print the logs of SERVICE's dependencies."
)
@click.option("-w", "--watch", is_flag=True, help="Also do what `compose watch` does.")
@click.option("--timestamps", is_flag=True, help="Include a timestamp on each line of the logs.")
@click.option("--no-log-prefix", is_flag=True, help="Do not put names before the lines.")
@click.option("--no-color", is_flag=True, help="Do not color the names.")
@click.option("--menu", is_flag=True, hidden=True)  # Scripts turn it off with --menu=false.
@up_flags.options
@targets.releasing_project_flags
def command(target: ClusterTarget, services: tuple[str, ...], **given: Any) -> None:
    """Create or update the services, and follow their logs until Ctrl-C stops them."""
    from holdfast.applications.commands.compose import launch

    flags = UpFlags.of(given)
    for detaching in ("detach", "wait", "no_start"):
        up_flags.check_exclusive(given, detaching, *_NEED_ATTACHMENT)
    up_flags.check_exclusive(given, "wait", "no_start")
    up_flags.check_exclusive(given, "attach", "attach_dependencies")
    up_flags.check_exclusive(given, "abort_on_container_exit", "abort_on_container_failure")
    up_flags.check_exclusive(given | {"dry_run": flags.dry_run}, "watch", "no_build", "dry_run")
    if given["menu"]:
        raise click.UsageError("there is no --menu: `holdfast dashboard` shows the project")

    async def work(cluster: ApplicationClient) -> None:
        request = await flags.request(cluster, target, services)
        if given["detach"] or given["wait"] or flags.no_start:
            await launch.create_and_start(cluster, *request, wait=given["wait"])
            return
        from holdfast.applications.commands.compose import attachment

        options, start_ns = _attach_options(request, services, given), time.time_ns()
        async with contextlib.AsyncExitStack() as stack:
            if given["watch"]:
                from holdfast.applications.commands.compose import watcher

                watch = await stack.enter_async_context(watcher.watching(cluster, request))
                options = options._replace(companion=watch.run)
            launched = await launch.release(cluster, *request)
            code = await attachment.attach(launched, options, start_ns)
        click.get_current_context().exit(code)

    invocation.run(target, invocation.project_name(), work, ProjectUse.CHANGE)


def _attach_options(
    request: UpRequest, services: Sequence[str], given: Mapping[str, Any]
) -> AttachedUpOptions:
    from holdfast.applications.commands.app.logs import LogFlags
    from holdfast.applications.commands.compose.attachment import AbortCondition, AttachedUpOptions

    project, selected, decisive = request.project, request.selected, given["exit_code_from"]
    for name in filter(None, (decisive, *given["attach"])):
        project.select([name], with_dependencies=False)  # Rejects unknown services.
        if name not in selected:
            raise click.UsageError(f"{name} is not among the services to start")
    project.select(given["no_attach"], with_dependencies=False)
    named = [*(services or selected)]
    candidates = selected if given["attach_dependencies"] else named
    shown = given["attach"] or [n for n in candidates if project.services[n].get("attach", True)]
    shown = [name for name in shown if name not in given["no_attach"]]
    abort_on = AbortCondition.NEVER
    if given["abort_on_container_failure"]:
        abort_on = AbortCondition.FAILURE
    elif given["abort_on_container_exit"] or decisive:
        abort_on = AbortCondition.EXIT
    extra = [decisive] if decisive else []
    logs = LogFlags(
        follow=True,
        timestamps=given["timestamps"],
        no_log_prefix=given["no_log_prefix"],
        no_color=given["no_color"],
    )
    awaited = [*(services or shown or selected), *extra]
    grace_s = request.options.grace_s
    return AttachedUpOptions(shown, awaited, [*named, *extra], logs, abort_on, decisive, grace_s)
