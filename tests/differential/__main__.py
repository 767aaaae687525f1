"""Run generated projects under Docker Compose and under `holdfast compose`, and compare them.

A seed draws a project (projects.py) of some images (images.py), and the steps that follow its first
`up` (scenarios.py). Every container runs probe.sh, and after each step its reports become a table
of facts (probes.py, steps.py). Docker runs first, and its facts are cached. Holdfast must arrive at
the same facts (comparison.py), apart from the differences in intended.py. It needs root.
"""

# ruff: noqa: T201

from __future__ import annotations

import argparse
import contextlib
import functools
import hashlib
import json
import os
import random
import sys
import traceback
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

from tests.clients import go_builds
from tests.differential import comparison, images, scenarios, steps
from tests.differential.comparison import ScenarioResult
from tests.differential.engines import ComposeEngine, DockerEngine, HoldfastEngine
from tests.differential.probes import Facts
from tests.differential.steps import CommandFailedError
from tests.support import seed_ranges
from tests.support.cluster import cluster, node_address
from tests.support.docker import started_docker

DAEMONS_MAX = 4
"""On how many new daemons a seed is tried while Docker's own commands fail.

Under load, Docker 20.10 can create a network twice, or keep the endpoint of a removed container.
"""


class DockerFacts:
    """What Docker shows for each seed. It is kept in the user's cache."""

    def __init__(self, engine: ComposeEngine, inputs: bytes, *, is_fresh: bool) -> None:
        """`inputs` is all that the facts depend on besides the scenario."""
        self._engine, self._inputs, self._is_fresh = engine, hashlib.sha256(inputs), is_fresh
        self._folder = go_builds.cache_path("docker-facts")
        self._folder.mkdir(parents=True, exist_ok=True)

    def of(self, scenario: Sequence[scenarios.ScenarioStep]) -> list[Facts]:
        """Return the facts after each step."""
        digest = self._inputs.copy()
        digest.update(repr((scenario, scenario[0].project.document())).encode())
        digest.update(repr(scenario[0].project.peers()).encode())
        path = self._folder / f"{scenario[0].project.name}-{digest.hexdigest()[:16]}.json"
        if self._is_fresh or not path.exists():
            text = json.dumps(steps.record(self._engine, scenario), indent=0)
            (draft := path.with_suffix(".new")).write_text(text)
            draft.rename(path)
        return list(json.loads(path.read_text()))


@contextlib.contextmanager
def _docker_facts(*, is_fresh: bool) -> Iterator[DockerFacts]:
    with started_docker() as daemon:
        archive = daemon.directory / "images.tar"
        archive.write_bytes(images.archive())
        inputs = f"{steps.FACTS_VERSION} {daemon.versions()}".encode() + archive.read_bytes()
        yield DockerFacts(DockerEngine(daemon, archive), inputs, is_fresh=is_fresh)


@contextlib.contextmanager
def _holdfast() -> Iterator[HoldfastEngine]:
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        archive = lab.data_dir.parent / "images.tar"
        archive.write_bytes(images.archive())
        yield HoldfastEngine(lab, archive)


def _check(
    docker: DockerFacts, holdfast: HoldfastEngine | None, patience_s: float, seed: int
) -> ScenarioResult | CommandFailedError | None:
    scenario, result = scenarios.draw(seed), ScenarioResult()
    try:
        recorded = docker.of(scenario)
        if holdfast:
            result = comparison.compare(holdfast, scenario, recorded, patience_s)
    except CommandFailedError as error:
        print(f"seed {seed} is not recorded: {error}", flush=True)
        return error
    except Exception:
        print(f"seed {seed} breaks off: {traceback.format_exc(-3)}", flush=True)
        return None
    outcome = "differs" if result.unintended else "agrees" if holdfast else "is recorded"
    lines = (f"seed {seed} {outcome}", *map(str, result.unintended), result.output)
    print("\n  ".join(lines).strip() + "\n", end="", flush=True)
    return result


def _run(options: argparse.Namespace) -> int:
    # Each container takes a dozen short Go programs, which spend a third of their time collecting.
    os.environ["GOGC"] = "800"
    results: list[ScenarioResult] = []
    seeds = options.seeds
    with contextlib.nullcontext() if options.record else _holdfast() as holdfast:
        for _ in range(DAEMONS_MAX):
            with _docker_facts(is_fresh=options.fresh) as docker:
                check = functools.partial(_check, docker, holdfast, options.patience)
                pool = ThreadPoolExecutor(options.jobs)
                try:
                    outcomes = dict(zip(seeds, pool.map(check, seeds), strict=True))
                finally:
                    pool.shutdown(cancel_futures=True)
            results += (each for each in outcomes.values() if isinstance(each, ScenarioResult))
            seeds = [seed for seed in seeds if isinstance(outcomes[seed], CommandFailedError)]
            if not seeds:
                break
    if options.record:
        return int(len(results) < len(options.seeds))
    for difference, count in Counter(d for each in results for d in each.intended).most_common():
        print(f"listed, in {count} projects: {difference}")
    agreed, facts = sum(not each.unintended for each in results), sum(r.facts for r in results)
    print(f"{agreed} of {len(options.seeds)} projects agree with Docker; {facts} facts compared")
    return int(agreed < len(options.seeds))


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser("python -m tests.differential", description=__doc__)
    parser.add_argument("--seeds", type=seed_ranges.parse, default="1..300", help="as in 1..20,35")
    parser.add_argument("--sample", type=int, help="run only this many of the seeds")
    parser.add_argument("--seed", type=int, default=0, help="decides which seeds the sample has")
    parser.add_argument("--jobs", type=int, default=6, help="projects that run at a time")
    parser.add_argument(
        "--patience", type=float, default=steps.SETTLE_S, help="seconds for a step to agree"
    )
    parser.add_argument("--show", action="store_true", help="only print the scenarios")
    parser.add_argument("--record", action="store_true", help="only cache Docker's facts")
    parser.add_argument("--fresh", action="store_true", help="replace Docker's cached facts")
    options = parser.parse_args()
    if options.sample:
        count = min(options.sample, len(options.seeds))
        options.seeds = random.Random(options.seed).sample(options.seeds, count)
    if not options.show:
        return _run(options)
    for seed in options.seeds:
        print(f"seed {seed}\n{scenarios.describe(scenarios.draw(seed))}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
