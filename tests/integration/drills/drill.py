"""Act as the operator after an accident: ask Holdfast what is wrong, and do only what it says.

A test causes an accident and calls `Drill.recover`. What is printed here is its transcript.
"""

from __future__ import annotations

import json
import re
import time
from collections.abc import Callable, Collection, Sequence
from enum import StrEnum
from fnmatch import fnmatch
from typing import NamedTuple

from holdfast.api.advice.recovery_steps import RecoveryStep
from tests.integration.drills.labs import DrillLab
from tests.integration.drills.observer import ClusterObserver
from tests.support.installed_cluster import FIRST, InstalledCluster

REPORT_S = 60.0
"""How long something may be broken before Holdfast must say so."""
EFFECT_S = 180.0
"""How long it may take after a step until everything works, or until the next one is proposed."""
STEPS_MAX = 12
_POLL_S = 2.0
_FAILED_VISITS = {
    "the site": ("deployments.apps/default/web", "RequestsFail"),
    "the wiki": ("deployments.apps/default/wiki", "RequestsFail"),
}
"""A report is true once that check of the observer has failed, but it names no accident."""
_EMPTY_VOLUME = re.compile(
    r"(start with an empty one): (holdfast annotate pvc data-later-.*?=true)"
)
"""The operator accepts this only for a volume that is younger than the restored disk."""
_NEXT_COMMAND = re.compile(r"^\s*(?:sudo )?(holdfast (?:repair|join) .*?)\s*$", re.MULTILINE)


class DrillOutcome(StrEnum):
    HARMLESS = "harmless"
    HEALED = "healed"
    CURED = "reported and cured"


class ProblemReport(NamedTuple):
    """A line of `why -A`, or a failure in `check`."""

    subject: str
    """RESOURCE/NAME, RESOURCE/NAMESPACE/NAME, or check/MACHINE."""
    reason: str
    cause: str
    steps: tuple[RecoveryStep, ...]


class Drill:
    """A working cluster with a site and a database, and its operator."""

    def __init__(self, lab: DrillLab) -> None:
        self.cluster = InstalledCluster(lab.machines)
        self.upstream = lab.upstream
        """The machines' DNS server."""
        self.observer = ClusterObserver(self.cluster)
        self.is_reusable = True
        """Set this to False if the next test needs the cluster as it was installed."""
        self.seen: list[ProblemReport] = []
        """What was reported during the last `recover`."""
        self.taken: list[RecoveryStep] = []
        self.desk = FIRST
        """The machine on which the operator uses the API."""

    def clone(self, machine: str) -> str:
        """Boot a copy of a machine at another address, and return its name in `cluster`."""
        self.is_reusable = False
        name = self.cluster.machines.clone(machine)
        self.cluster.refresh()
        return name

    def change_address(self, machine: str) -> None:
        """Give a machine another address in the same subnet."""
        subnet, _, host = self.cluster.addresses[machine].rpartition(".")
        self.cluster.machines.change_address(machine, f"{subnet}.{int(host) + 20}")
        self.cluster.refresh()

    def reports(self) -> list[ProblemReport]:
        """Return what `why -A` lists or, without an answer, what `check` finds on each machine."""
        argv = ("timeout", "20", "holdfast", "why", "-A", "-o", "json")
        why = self.cluster.attempt(self.desk, *argv)
        assert "Traceback" not in why.stderr, why.stderr
        if why.returncode:
            running = filter(self.cluster.machines.on, self.cluster.names)
            return [report for name in running for report in self.local_reports(name)]
        return [_from_why(row) for row in json.loads(why.stdout).get("problems", ())]

    def local_reports(self, machine: str) -> list[ProblemReport]:
        """Return the failures that `check` finds on a machine."""
        check = self.cluster.attempt(machine, "holdfast", "check", "-o", "json")
        assert check.stdout and "Traceback" not in check.stderr, check.stderr
        return [
            ProblemReport(f"check/{machine}", row["check"], row["found"], _advice(row, machine))
            for row in json.loads(check.stdout)["checks"]
            if row["result"] == "failure"
        ]

    def wait_until_well(self, timeout_s: float = EFFECT_S) -> None:
        """Wait until everything works and nothing is reported, and check the rows."""
        deadline = time.monotonic() + timeout_s
        while wrong := self.observer.symptoms() or self.reports():
            say(f"waiting: {wrong}")
            assert time.monotonic() < deadline, wrong
            time.sleep(_POLL_S)
        self.observer.check_rows()

    def replace_restarted_pods(self) -> None:
        """Replace the pods that earlier accidents have restarted, or the next is a crash loop."""
        path = "/api/v1/namespaces/default/pods"
        names = [
            pod["metadata"]["name"]
            for pod in self.observer.request("GET", path)["items"]
            if any(item["restartCount"] for item in pod["status"].get("containerStatuses", ()))
        ]
        for name in names:
            self.observer.request("DELETE", f"{path}/{name}")
        if names:
            self.wait_until_well()

    def wait_for_report(self, reason: str, timeout_s: float = REPORT_S) -> ProblemReport:
        """Return the first report with this reason code, for a problem that has no symptom."""
        deadline = time.monotonic() + timeout_s
        while True:
            asked_at, reports = time.monotonic(), self.reports()
            if found := [report for report in reports if report.reason == reason]:
                return found[0]
            assert asked_at < deadline, f"{reason} is not among {reports}"
            time.sleep(_POLL_S)

    def recover(
        self,
        blames: Collection[str] = (),
        *,
        may_erase: bool = False,
        ask: Callable[[], list[ProblemReport]] | None = None,
        known: Sequence[ProblemReport] = (),
    ) -> DrillOutcome:
        """Follow Holdfast's advice until everything works and nothing is reported.

        `blames` are patterns for the subjects that were damaged, such as "nodes/node-1".
        Until the first step, nothing else may be reported. Of a problem's steps, the first is
        taken whose machine is on. `ask` replaces `reports`. `known` are reports that the caller has
        just got from a cluster without symptoms.
        """
        self.seen, self.taken = [], []
        outcome, began = DrillOutcome.HARMLESS, time.monotonic()
        deadline, shown, failed_visits = began + EFFECT_S, None, set()
        while True:
            tried_at, symptoms = time.monotonic(), [] if known else self.observer.symptoms()
            reports, known = [*known] or (ask or self.reports)(), ()
            if not symptoms and not reports:
                self.observer.check_rows()
                say(f"{outcome} after {time.monotonic() - began:.0f} s")
                return outcome
            state = "\n  ".join(["symptoms and reports:", *symptoms, *map(str, reports)])
            if state != shown:
                say(shown := state)
            patterns = (*blames, "check/*")
            due = [item for item in reports if any(fnmatch(item.subject, p) for p in patterns)]
            for check, report in _FAILED_VISITS.items():
                if any(symptom.startswith(check) for symptom in symptoms):
                    failed_visits.add(report)
            others = {(item.subject, item.reason) for item in reports if item not in due}
            others -= failed_visits
            assert self.taken or not others, f"something healthy is blamed: {state}"
            self.seen += due
            assert self.seen or tried_at < began + REPORT_S, f"nothing is reported: {state}"
            outcome = DrillOutcome.CURED if self.taken else DrillOutcome.HEALED
            if steps := self._next_steps(due):
                assert may_erase or not steps[0].erases, f"the first advice erases data: {state}"
                assert len(self.taken) < STEPS_MAX, f"the advice does not end: {self.taken}"
                self.follow(*steps)
                outcome, deadline = DrillOutcome.CURED, time.monotonic() + EFFECT_S
            else:
                assert tried_at < deadline, f"no advice has helped: {state}"
                time.sleep(_POLL_S)

    def follow(self, step: RecoveryStep, *later: RecoveryStep) -> None:
        """Run a step. A `repair` or `join` that it prints is for the machine of the next one."""
        self.taken.append(step)
        for line in step.commands:
            output = self.type(self._machine_of(step), line)
            if later and later[0].machine and (printed := _NEXT_COMMAND.search(output)):
                self.type(self._machine_of(later[0]), printed[1])

    def give_up_lost_image(self) -> None:
        """Take the last step for the database's image, whose only stored copy was destroyed."""
        report = self.wait_for_report("ImageLost")
        assert "postgres" in report.cause and not report.steps[0].erases
        self.follow(report.steps[-1])

    def type(self, machine: str, line: str) -> str:
        """Run a command that must succeed in a terminal, and answer its question with yes."""
        say(f"{machine}# {line:.200}")
        result = self.cluster.attempt(machine, "script", "-qec", line, "/dev/null", stdin="y\n" * 4)
        output = re.sub(r"\x1b\[[0-9;?]*[A-Za-z]", "", result.stdout + result.stderr)
        say(output[-3000:])
        if result.returncode:
            assert line == "holdfast repair", f"`{line:.200}` failed on {machine}"
            self._follow_repair(machine, output)
        elif "holdfast repair --server" in output and "control-2" not in self.cluster.names:
            self._follow_repair(machine, output)  # The only control node has moved.
        return output

    def _follow_repair(self, machine: str, output: str) -> None:
        """Do what a `repair` asks for that cannot finish by itself."""
        printed = re.search(
            r"^ +(holdfast (?:token|member add|repair) .*?)\s*$", output, re.MULTILINE
        )
        assert printed, f"`holdfast repair` failed on {machine}, and printed no command"
        if "--server" in printed[1]:
            for other in filter(machine.__ne__, self.cluster.names):
                self.type(other, printed[1])
        elif printed[1].startswith("holdfast repair --"):
            self.type(machine, printed[1])
        else:
            self.type(machine, _NEXT_COMMAND.search(self.type(self.desk, printed[1]))[1])

    def _next_steps(self, reports: Sequence[ProblemReport]) -> list[RecoveryStep]:
        for report in reports:
            steps = [
                item for item in report.steps if self.cluster.machines.on(self._machine_of(item))
            ]
            done = [(step.machine, step.commands) for step in self.taken]
            if steps and (steps[0].machine, steps[0].commands) not in done:
                return steps
        return []

    def _machine_of(self, step: RecoveryStep) -> str:
        by_address = {address: name for name, address in self.cluster.addresses.items()}
        return by_address.get(step.machine, step.machine) or self.desk


def about_machine(name: str) -> tuple[str, ...]:
    """Return the patterns of `Drill.recover` that blame one machine."""
    return f"nodes/{name}", f"machines*/{name}", f"cluster/*{name}"


def _from_why(row: dict) -> ProblemReport:
    problem, listed = row["problem"], row["problem"]["object"]
    steps = [
        RecoveryStep(
            s["text"], tuple(s.get("lines", ())), s.get("machine", ""), s.get("erases", "")
        )
        for s in problem.get("steps", ())
    ]
    if offer := _EMPTY_VOLUME.search(row["cause"]):
        steps.append(RecoveryStep(offer[1], (offer[2],)))
    subject = "/".join(listed[part] for part in ("resource", "namespace", "name") if part in listed)
    return ProblemReport(subject, problem["reason"], row["cause"], tuple(steps))


def _advice(row: dict, machine: str) -> tuple[RecoveryStep, ...]:
    commands = re.findall(r"`(holdfast repair[^`]*)`", row.get("fix", ""))
    if elsewhere := re.match(r"as root on ([^,]+),", row.get("fix", "")):
        machine = elsewhere[1]
    return (RecoveryStep(row["fix"], (commands[0],), machine),) if commands else ()


def say(text: str) -> None:
    """Add to the transcript."""
    print(time.strftime("%T"), text, flush=True)  # noqa: T201
