"""Check for version skew between the programs of a cluster.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator

from holdfast.api import release
from holdfast.api.advice.member_rules import version_problems
from holdfast.cli.checks import facts
from holdfast.cli.checks.results import CheckResult, failure, problems_or, warning
from holdfast.runtime import traits

_NUMBERS = re.compile(r"\d+(?:\.\d+)*", re.ASCII)


def parse_version(version: str) -> tuple[int, ...]:
    """Parse the first dotted number in a text, so that "v1.6.20~ds1" gives (1, 6, 20).

    A text without a number gives an empty tuple.
    """
    match = _NUMBERS.search(version)
    return tuple(map(int, match[0].split("."))) if match else ()


def versions(fact: facts.ClusterFact) -> list[CheckResult]:
    """Check the versions of control nodes, agents and the runtime.

    Different versions cause a warning if they are known to work together, as all up to this
    release and any two adjacent minor releases are. Otherwise they cause a failure.
    """
    control_versions = Counter(
        _strip_v_prefix(member.version) for member in fact.members if member.version
    )
    if not control_versions:
        return []
    newest = max(
        control_versions, key=lambda version: (parse_version(version), control_versions[version])
    )
    unknown = ["the agents"] if fact.nodes_unknown else []
    unknown += [member.name for member in fact.members if not member.version]
    ok_message = f"all control nodes and agents have {newest}"
    if unknown:
        ok_message = (
            f"the control nodes that answered have {newest}; not known: {', '.join(unknown)}"
        )
    return problems_or(ok_message, _version_problems(fact, newest))


def _version_problems(fact: facts.ClusterFact, newest: str) -> Iterator[CheckResult]:
    releases = [(member.name, member.version) for member in fact.members]
    releases += [(node.name, node.agent) for node in fact.nodes]
    runtimes = [(node.name, f"{traits.DEFAULT.name}://{node.runtime}") for node in fact.nodes]
    for problem in version_problems(newest, releases, runtimes):
        yield (warning if problem.is_supported else failure)(problem.message, problem.fix)
    if release.exceeds_skew(fact.client_version, newest):
        yield warning(
            f"this command is {fact.client_version}, the cluster {newest}",
            "install the cluster's version",
        )


def _strip_v_prefix(version: str) -> str:
    return version.removeprefix("v")
