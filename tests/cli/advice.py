"""Take the steps that `why` prints on a test cluster, exactly as they are printed (I17)."""

from __future__ import annotations

import json
import shlex

from tests.support.hollow_cluster import HollowCluster
from tests.support.waiting import until

WAIT_S = 90


def problems(cluster: HollowCluster, subject: str = "-A") -> list[dict]:
    """Return the problems of `why -A`, or those of `why` about one object."""
    result = cluster.attempt("why", subject, "-o", "json")
    reply = json.loads(result.out or "{}")
    listed = [row["problem"] for row in reply.get("problems", ())]
    return listed + [each for row in reply.get("troubles", ()) for each in row.get("problems", ())]


def follow_advice(
    cluster: HollowCluster, reason: str, beginning: str = "", subject: str = "-A"
) -> None:
    """Wait for a step of a problem whose first command has this beginning, and take it."""

    def commands() -> list[str]:
        found = (each for each in problems(cluster, subject) if each["reason"] == reason)
        steps = (step.get("lines", [""]) for problem in found for step in problem.get("steps", ()))
        return next((lines for lines in steps if lines[0].startswith(f"holdfast {beginning}")), [])

    try:
        until(lambda: bool(commands()), f"advice for {reason}", WAIT_S, poll_s=1)
    except AssertionError as error:
        raise AssertionError(f"{error}: {problems(cluster, subject)}") from None
    for line in commands():
        cluster.run(*shlex.split(line)[1:], *(["--yes"] if beginning == "restore" else []))


def cure(cluster: HollowCluster, reason: str, beginning: str = "", subject: str = "-A") -> None:
    """Follow the advice for a problem, and wait until the problem has ended."""
    follow_advice(cluster, reason, beginning, subject)
    until(
        lambda: all(each["reason"] != reason for each in problems(cluster, subject)),
        f"the end of {reason}",
        WAIT_S,
        poll_s=1,
    )
