"""Run a sequence of steps on a new cluster, with the checkers after each step."""

from __future__ import annotations

import contextlib
import secrets
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from tests.clients import conda
from tests.machines.light import public_images, storage_pools
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.year import checkers, installed, operations, pool_operations
from tests.year.checkers import eventually
from tests.year.operations import OPERATIONS, MayAffect
from tests.year.plan import TEAMS, YearStep
from tests.year.teams import COMMAND_S, YearTeam

IMAGE = public_images.Recipe(
    packages=("postgresql", "gosu", "nginx", "redis-server", "python3-psycopg2")
)
EVIDENCE = {
    "why.txt": ("why", "-A"),
    "pods.txt": ("get", "pods", "-A", "-o", "wide"),
    "storage.txt": ("storage", "status"),
    "events.txt": ("events", "-A"),
    "objects.yaml": ("get", "deploy,rs,sts,pods,pvc,ingress,configmaps", "-A", "-o", "yaml"),
}


class StepFailedError(Exception):
    """An operation or a check failed."""

    def __init__(self, count: int, check: str, cause: Exception) -> None:
        super().__init__(f"{check}: {type(cause).__name__}: {cause}")
        self.count = count
        """The number of steps that were begun, so 0 if the installation failed."""
        self.check = check
        """The name of the check, which tells this failure from others when it is shrunk."""


def run(
    steps: Sequence[YearStep], evidence: Path, report: Callable[[str], None], *, on_machines: bool
) -> None:
    """Run the steps. On a failure, save the cluster's state and raise StepFailedError."""
    # Downloads come first, because the cluster's network namespace leads nowhere.
    image = public_images.build_archive("localhost/year:1", IMAGE)
    conda.program("helm")
    place = installed.booted_lab(image) if on_machines else cluster()
    with place as lab, lab.home.entered(), contextlib.ExitStack() as loads:
        addresses = (lab.address, lab.gateway) if on_machines else ("127.0.0.1", "")
        teams = [YearTeam(lab, name, *addresses) for name in TEAMS]
        try:
            with _checking(0, "the installation"):
                _install(lab, _start(lab, image, loads), teams, loads)
            for count, step in enumerate(steps, 1):
                began = time.monotonic()
                _run_step(count, step, teams)
                report(f"{count}/{len(steps)} {step} ({time.monotonic() - began:.0f} s)")
        except StepFailedError:
            _save_evidence(lab, evidence)
            raise
        rows = sum(len(team.load.acknowledged) for team in teams)
        report(f"{sum(team.load.sent for team in teams)} requests, {rows} acknowledged rows")
        report(f"{sum(len(team.webhook.with_status('firing')) for team in teams)} alerts")


@contextlib.contextmanager
def _checking(count: int, check: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # an unexpected state can also break the suite's own assumptions
        raise StepFailedError(count, check, error) from error


def _start(lab: Cluster, image: Path, stack: contextlib.ExitStack) -> Path:
    """Start the cluster, and return the directory in which it may keep backups."""
    if isinstance(lab, installed.InstalledLab):
        lab.start()
        return installed.REPOSITORY / "year"
    # With this many pods, it can take longer than `cluster` waits.
    stack.callback(lab.attempt, HOLDFAST, "down", "--purge", timeout_s=COMMAND_S)
    lab.run(HOLDFAST, "up", "--detach", "--nodes=3", timeout_s=COMMAND_S)
    storage_pools.enable(lab, pool_operations.DISK_SIZE)
    lab.run(HOLDFAST, "image", "import", str(image), timeout_s=COMMAND_S)
    lab.holdfast("annotate", "namespace", "kube-system", "holdfast.dev/gateway-host-ports=80,443")
    return lab.data_dir.parent / "backups"


def _install(
    lab: Cluster, repository: Path, teams: Sequence[YearTeam], loads: contextlib.ExitStack
) -> None:
    """Start the applications and the load, and take a first backup and snapshot."""
    password = lab.data_dir.parent / "password"
    password.touch(0o600)
    password.write_text(secrets.token_hex())
    lab.holdfast(
        "backup", "repository", "add", "main", str(repository), f"--password-file={password}"
    )
    delays = ("--fire-after=20s", "--resolve-after=20s")
    lab.holdfast(
        "alerts", "configure", *delays, f"--allow-cidr={teams[0].webhook.server_address[0]}/32"
    )
    for team in teams:
        loads.enter_context(team.webhook)
        team.set_up()
        eventually(partial(checkers.requests_succeed, team))
        loads.enter_context(team.load.running(team.gateway))
    for team in teams:
        operations.back_up(team)
        operations.take_snapshot(team)
    _check_teams(0, teams)


def _run_step(count: int, step: YearStep, teams: Sequence[YearTeam]) -> None:
    perform, may_affect, prepare = (OPERATIONS | installed.OPERATIONS)[step.operation][step.variant]
    (actor,) = (team for team in teams if team.namespace == step.team)
    affected = teams if MayAffect.BOTH_TEAMS in may_affect else [actor]
    allowed = {team: may_affect if team in affected else MayAffect.NOTHING for team in teams}
    with _checking(count, "the operation"):
        prepare(actor)
        before = {
            team: checkers.fingerprint(team, with_pods=MayAffect.PODS not in allowed[team])
            for team in teams
        }
        began = time.monotonic()
        perform(actor)
        for team in teams if MayAffect.CREDENTIALS in may_affect else ():
            team.sign_in()
    _check_teams(count, teams)
    for team, flags in allowed.items():
        with _checking(count, f"team {team.namespace} is untouched"):
            if MayAffect.OBJECTS not in flags:
                checkers.is_untouched(team, before[team], with_pods=MayAffect.PODS not in flags)
            if MayAffect.REQUESTS not in flags:
                checkers.no_request_failed(team, since=began)


def _check_teams(count: int, teams: Sequence[YearTeam]) -> None:
    for team in teams:
        with _checking(count, "requests succeed"):
            eventually(partial(checkers.requests_succeed, team))
        with _checking(count, "every workload runs"):
            for user in (team, team.copy) if team.restored else (team,):
                eventually(partial(checkers.workloads_run, user))
        with _checking(count, "`why` is green"):
            eventually(partial(checkers.why_agrees, team, succeeding=True))
        with _checking(count, "no data is lost"):
            checkers.data_is_kept(team)
        with _checking(count, "alerts stay within the team"):
            checkers.hears_only_of_itself(team)


def _save_evidence(lab: Cluster, directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700, parents=True)
    searches = {f"{name}.log": ("logs", "-n", name, "--search", "--since=5m") for name in TEAMS}
    for name, arguments in (EVIDENCE | searches).items():
        result = lab.attempt(HOLDFAST, *arguments)
        (directory / name).write_text(result.stdout + result.stderr)
    for name in lab.installed.names if isinstance(lab, installed.InstalledLab) else ():
        journal = lab.installed.attempt(name, "journalctl", "--unit=holdfast-*")
        (directory / f"{name}.log").write_text(journal.stdout)
    with contextlib.suppress(FileNotFoundError):
        shutil.copytree(lab.data_dir / "logs", directory / "logs")
