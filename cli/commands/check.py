"""`holdfast check`: run health and preflight checks on this machine and the cluster."""

from __future__ import annotations

import asyncio
import shutil
import sys
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import click

from holdfast.cli import session
from holdfast.cli.cluster import settings as settings_module
from holdfast.cli.extensions import ExtensibleGroup
from holdfast.cli.program_table import MachineRole
from holdfast.cli.progress import StatusLine
from holdfast.cli.session import ClusterTarget

if TYPE_CHECKING:
    from holdfast.cli.checks.collectors.scope import CheckScope


@click.group(
    "check", cls=ExtensibleGroup, invoke_without_command=True, subcommand_metavar="[COMMAND]"
)
@session.flags
@settings_module.data_dir_flag
@click.option(
    "--before",
    type=click.Choice(["control", "node"]),
    multiple=True,
    help="Run the preflight checks for giving this machine a role. May be repeated.",
)
@click.option("--port", type=int, help="With --before, the port of the API.")
@click.option("--pod-cidr", help="With --before, the CIDR range of pods.")
@click.option("--service-cidr", help="With --before, the CIDR range of Services.")
@click.option(
    "-o",
    "--output",
    type=click.Choice(["json", "yaml"]),
    help="Output format. Defaults to a table.",
)
def command(
    target: ClusterTarget,
    data_dir: Path,
    before: tuple[str, ...],
    port: int | None,
    pod_cidr: str | None,
    service_cidr: str | None,
    output: str | None,
) -> None:
    """Check the cluster and this machine for problems, and suggest fixes.

    If there is no cluster yet, check whether one can start here. The exit code is 1 if a check
    fails, and 0 if there are only warnings.
    """
    if not before and (port or pod_cidr or service_cidr):
        raise click.UsageError("--port, --pod-cidr and --service-cidr need --before")
    if subcommand := click.get_current_context().invoked_subcommand:
        if before:
            raise click.UsageError(f"--before cannot be used with `check {subcommand}`")
        return
    from holdfast.cli.checks import report
    from holdfast.cli.checks.collectors.sources import collect_all
    from holdfast.cli.checks.results import CheckStatus, NamedCheckResult, evaluate_checks
    from holdfast.cli.checks.table import check_registry
    from holdfast.cli.output import printer

    checks = check_registry().checks
    scope = _scope(target, data_dir.absolute(), before)
    if scope.preflight:
        planned = settings_module.merge_flags(None, scope.settings.data_dir, None, None, port)
        planned = settings_module.with_ranges(planned, None, pod_cidr, service_cidr)
        scope = replace(scope, settings=planned)

    async def run_checks() -> list[NamedCheckResult]:
        async with StatusLine("checking"):
            return list(evaluate_checks(checks, await collect_all(scope)))

    results = asyncio.run(run_checks())
    if output:
        printer.print_json_value(report.to_json(checks, results), printer.OutputFormat(output))
    else:
        width = shutil.get_terminal_size().columns if sys.stdout.isatty() else 0
        click.echo("\n".join(report.format_text(results, width)))
    if report.worst_status(results) is CheckStatus.FAILURE:
        sys.exit(1)


def _scope(target: ClusterTarget, data_dir: Path, before: tuple[str, ...]) -> CheckScope:
    """Determine what to check. `before` holds the roles given with --before.

    Raises ApiError if a kubeconfig was selected and cannot be used.
    """
    from holdfast.cli.checks.collectors import scope

    check_scope = scope.local_scope(data_dir)
    if before:
        return replace(
            check_scope, roles=frozenset(map(MachineRole, before)), preflight=True, access_error=""
        )
    check_scope = scope.with_cluster(check_scope, target)
    has_programs = check_scope.programs or check_scope.is_installed
    if check_scope.endpoint is None and not has_programs and not check_scope.access_error:
        click.echo("no cluster found: checking whether `holdfast up` can start one", err=True)
        return replace(check_scope, roles=frozenset(MachineRole), preflight=True, up=True)
    return check_scope
