"""The release gate: the short forms of the long suites, which `bin/test --long --gate` runs.

A short form runs a part of the suite that it is named after. `{seed}` stands for a number that is
drawn from the commit, so that successive releases cover different cases. Together, the forms must
check every promise within MINUTES_MAX.
"""

from __future__ import annotations

import shlex
from collections.abc import Sequence

from tests.released.commits import RELEASES
from tests.suites import COMPARE_INSTRUCTIONS, E2E_GROUP, SUITES, LongSuite

MINUTES_MAX = 180
SHORT = ":short"
"""What a short form adds to the name of its suite."""


def _short(
    name: str,
    minutes: int,
    covers: str,
    *,
    tests: Sequence[str] = (),
    sample: int = 0,
    commands: Sequence[str] = (),
) -> LongSuite:
    """Return a short form. `tests` are in tests/integration, and `sample` counts for each file."""
    (suite,) = (each for each in SUITES if each.name == name)
    return suite._replace(
        name=name + SHORT,
        minutes=minutes,
        covers=covers,
        tests=tuple(f"tests/integration/{entry}" for entry in tests),
        sample=sample,
        commands=tuple(commands),
    )


_SLOW_E2E_TESTS = shlex.quote(r"\[Serial\]|\[Slow\]|Probing container|CronJob")
"""The tests that need a cluster to themselves, or wait for minutes."""

GATE = (
    _short(
        "seeds",
        2,
        "230 seeds of the five simulations",
        commands=(
            "bin/sim --quiet --core --seeds {seed}00..{seed}99",
            "bin/sim --quiet --seeds {seed}0..{seed}9",
            "bin/sim --quiet --nodes --seeds {seed}0..{seed}9",
            "bin/sim --quiet --federation --seeds {seed}0..{seed}9",
            "python -m tests.features.nodepools.simulation {seed}00 {seed}99",
        ),
    ),
    _short(
        "release-histories",
        1,
        "100 generated histories of releases",
        commands=("python -m tests.applications.histories --seeds {seed}00..{seed}99",),
    ),
    _short(
        "instructions",
        4,
        "one round of instruction counts beside the last release's",
        commands=(COMPARE_INSTRUCTIONS,),
    ),
    _short(
        "conformance",
        4,
        "a sample of 120 conformance tests, without the serial and the slowest ones",
        commands=(
            f"{E2E_GROUP} conformance --skip={_SLOW_E2E_TESTS} --sample=120 --seed={{seed}}",
        ),
    ),
    _short(
        "netpol",
        1,
        "a sample of 6 of Kubernetes' NetworkPolicy tests",
        commands=(f"{E2E_GROUP} netpol --sample=6 --seed={{seed}}",),
    ),
    _short(
        "gateway",
        2,
        "Ingresses, a rolling update under load, certificates and unanswered requests",
        tests=(
            "gateway/test_ingress.py",
            "gateway/test_certificates.py",
            "gateway/haproxy/test_unanswered_requests.py",
        ),
    ),
    _short(
        "deploys",
        3,
        "a folder's way to HTTPS, and a release with a volume",
        tests=(
            "deploys/test_deploy.py",
            "cluster/test_daily_path.py",
        ),
    ),
    _short(
        "stacks",
        6,
        "one of the five real programs, and seven day-two steps on Wagtail",
        tests=("stacks",),
        sample=1,
    ),
    _short(
        "shapes",
        4,
        "6 generated projects, released under load",
        commands=("python -m tests.shapes --seeds {seed}0..{seed}5",),
    ),
    _short(
        "visitors",
        2,
        "a sample of the generated requests beside nginx, and of the real programs",
        tests=("visitors",),
        sample=3,
    ),
    _short(
        "applications",
        4,
        "one test each of apply, Compose, configuration, dependencies and Operations",
        tests=[
            f"applications/test_{subject}.py"
            for subject in ("apply", "compose", "configuration", "dependencies", "operations")
        ],
        sample=1,
    ),
    _short(
        "differential",
        3,
        "a sample of 10 of the projects",
        commands=("python -m tests.differential --sample=10 --seed={seed}",),
    ),
    _short(
        "swarm",
        3,
        "a sample of 3 of the stacks",
        commands=("python -m tests.swarm --sample=3 --seed={seed}",),
    ),
    _short(
        "compose-e2e",
        2,
        "a sample of 12 of Docker Compose's own tests",
        commands=("python -m tests.clients.compose_e2e --sample=12 --seed={seed}",),
    ),
    _short(
        "upgrades",
        3,
        "an upgrade from the last release, under load",
        tests=(
            "upgrades/test_upgrades.py"
            f"::test_an_upgrade_loses_no_row_and_no_request[{RELEASES[-1]}]",
        ),
    ),
    _short(
        "lifecycle",
        14,
        "the package on three machines: upgrades, also from the last release, and their rollbacks",
        tests=(
            "lifecycle/test_upgrades.py::test_an_upgrade_outlives_terminal_and_leader_and_rolls_back",
            "lifecycle/test_upgrades.py"
            "::test_the_last_release_is_upgraded_rolled_back_and_upgraded_for_good",
        ),
    ),
    _short(
        "ansible",
        8,
        "the playbooks install five bare machines, add a node and reset them",
        tests=("ansible/test_site.py",),
    ),
    _short(
        "chaos",
        11,
        "one seed of five minutes of faults",
        commands=("python -m tests.chaos.campaign --seed={seed} --minutes=5",),
    ),
    _short(
        "drills",
        6,
        "one accident each of control nodes and the network, and up to five generated ones",
        tests=[
            f"drills/test_{subject}.py" for subject in ("control_nodes", "network", "generated")
        ],
        sample=1,
    ),
    _short(
        "storage-faults",
        4,
        "PostgreSQL on a replicated volume through 6 faults",
        commands=("python -m tests.storage_faults --seed={seed} --faults=6",),
    ),
    _short(
        "year",
        6,
        "the first 6 steps of one seed",
        commands=("python -m tests.year --seed={seed} --max-steps=6 --shrink-trials=0",),
    ),
    _short(
        "data-protection",
        2,
        "one test each of backups, restores, snapshots and volume moves",
        tests=[
            f"data_protection/test_{subject}.py"
            for subject in ("backups", "restore", "snapshots", "move")
        ],
        sample=1,
    ),
    _short("large-objects", 2, "a sample of 3 tests", tests=("large_objects",), sample=3),
    _short(
        "observability",
        2,
        "one test each of changes, logs, traces and usage",
        tests=[f"observability/test_{name}.py" for name in ("changes", "logs", "traces", "usage")],
        sample=1,
    ),
    _short("alert-delivery", 2, "one test", tests=("alert_delivery",), sample=1),
    _short(
        "credentials",
        1,
        "one rotation under faults",
        tests=("credentials/test_rotation_faults.py",),
        sample=1,
    ),
    _short(
        "federation",
        2,
        "the failover of replicas and requests to another cluster",
        tests=("federation/test_failover.py",),
    ),
    _short(
        "networks",
        1,
        "one test on one kind of network",
        tests=("networks/test_clusters.py",),
        sample=1,
    ),
    _short(
        "dashboard",
        1,
        "one test each of pages and actions, in Chromium",
        tests=("dashboard/test_pages.py", "dashboard/test_actions.py"),
        sample=1,
    ),
)

PROMISES = {
    "seeds": (1, 2, 3, 8),
    "release-histories": (20, 22, 23),
    "conformance": (10,),
    "gateway": (6,),
    "deploys": (15,),
    "stacks": (20, 22),
    "shapes": (6, 20, 22),
    "visitors": (19,),
    "chaos": (1, 2, 3, 4, 5, 6, 7, 8, 9, 11, 12),
    "drills": (16, 17),
    "storage-faults": (5,),
    "year": (8, 12, 13, 14, 15),
    "data-protection": (12, 13, 21),
    "large-objects": (10, 18),
}
"""The numbers of the promises in docs/ARCHITECTURE.md that each short form checks."""
