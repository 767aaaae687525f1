"""Check a chaos run: pods, Services and DNS keep working while all control nodes are down.

This is promise I7 in docs/ARCHITECTURE.md. No request may fail during such an outage. Every process
that a pod had when the outage began must still be there when the control nodes are back, and for a
short time afterwards (`aftermath_s`). Snapshots list the pod processes on each machine.

A fault is injected at `began_s` and undone at `undone_s`, and its machines have recovered at
`back_s`. A request starts at `at_s` and ends at `over_s`, and `asked` is its type.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator

from tests.chaos.checkers.check_results import CheckResult, check_result
from tests.chaos.checkers.pods import FINISHING, is_deleted, pod_changes
from tests.chaos.checkers.services import explain_failure
from tests.chaos.evidence import Evidence, InjectedFault, PodProcess, ProcessSnapshot, Violation
from tests.chaos.faults import Kind
from tests.chaos.plan import aftermath_s


def check(evidence: Evidence) -> CheckResult:
    """Return whether an outage of the control nodes disturbed any request or pod.

    No other fault overlaps with an outage, so nothing else can excuse a failure during one.
    """
    outages = [entry for entry in evidence.injected if entry.fault.kind == Kind.OUTAGE]
    requests = [
        request
        for request in evidence.requests
        for entry in outages
        if entry.began_s <= request.at_s and request.over_s <= entry.undone_s
    ]
    violations = [
        Violation(
            entry.at_s,
            f"a {entry.asked} request from {entry.machine} failed: "
            + explain_failure(evidence, entry),
        )
        for entry in requests
        if not entry.ok
    ]
    watched_count = 0
    for outage in outages:
        for pods, later in _watched_pods(evidence, outage):
            watched_count += len(pods)
            violations += [violation for pod in pods for violation in _interruption(pod, later)]
    outage_s = sum(entry.undone_s - entry.began_s for entry in outages)
    summary = (
        f"{len(requests):,} requests and {watched_count} pods in {outage_s:.0f} s without any "
        "control node"
    )
    title = "Pods, Services and DNS keep working without control nodes"
    return check_result("I7", title, min(len(requests), watched_count), summary, violations)


def _watched_pods(
    evidence: Evidence, outage: InjectedFault
) -> Iterator[tuple[list[PodProcess], list[ProcessSnapshot]]]:
    """For each machine, yield the pods that must keep running and the snapshots to find them in.

    Pods that exit by themselves, or were deleted before the outage ended, are left out.
    """
    exempt_uids = {
        entry.object.metadata.uid
        for entry in pod_changes(evidence)
        if entry.object is not None and entry.at_s <= outage.undone_s
        if is_deleted(entry.object) or entry.object.metadata.labels.get("app") == FINISHING
    }
    until_s = outage.back_s + aftermath_s(outage.fault, outage.undone_s - outage.began_s)
    for machine in evidence.machines:
        snapshots = sorted(entry for entry in evidence.snapshots if entry.machine == machine.name)
        before = [entry for entry in snapshots if entry.at_s <= outage.began_s]
        later = [entry for entry in snapshots if outage.began_s < entry.at_s <= until_s]
        if before and later:
            yield [pod for pod in before[-1].pods if pod.uid not in exempt_uids], later


def _interruption(pod: PodProcess, later: list[ProcessSnapshot]) -> Iterator[Violation]:
    """Yield a violation if the pod's process is missing from any of the `later` snapshots."""
    missing_in = next((snapshot for snapshot in later if pod not in snapshot.pods), None)
    if missing_in is not None:
        restarted = any(other.uid == pod.uid for other in later[-1].pods)
        outcome = "was restarted" if restarted else "stopped"
        yield Violation(
            missing_in.at_s,
            f"pod {pod.name} on {missing_in.machine} {outcome} because of an outage",
        )
