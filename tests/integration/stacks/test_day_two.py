"""A seeded sequence of day-two steps on Wagtail, under steady visits (I20).

`--sample-seed` orders the steps, and with `--sample` only the first few run. HOLDFAST_STEPS names
the steps instead, with spaces between them.
"""

from __future__ import annotations

import os
import random
import time

import pytest

from tests.integration.stacks.day_two import STEPS, DayTwo
from tests.integration.stacks.visitors import steady_visits
from tests.support.cluster import HOLDFAST, cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

SAMPLED_STEPS = 6


@pytest.fixture(scope="module")
def lab():
    with cluster() as running:
        running.run(HOLDFAST, "up", "--detach", "--control=3", "--nodes=2", timeout_s=600)
        yield running


def _plan(config: pytest.Config) -> list[str]:
    if named := os.environ.get("HOLDFAST_STEPS", "").split():
        assert set(named) <= set(STEPS), f"HOLDFAST_STEPS takes some of: {' '.join(STEPS)}"
        return named
    names = [name for name in STEPS if name != "undo"]
    random.Random(config.option.sample_seed).shuffle(names)
    # The last step makes a release and takes it back, both of which every edit must survive.
    return [*names[: SAMPLED_STEPS if config.option.sample else None], "undo"]


def test_no_step_loses_a_request_or_data_or_a_setting(new_team, pytestconfig, capsys):
    plan = _plan(pytestconfig)
    site = DayTwo(new_team("wagtail", "cms"))
    with site.browser, steady_visits(site.browser, site.read, site.write) as counts:
        site.check()
        for number, name in enumerate(plan, 1):
            print(f"\nTo repeat the steps so far: HOLDFAST_STEPS='{' '.join(plan[:number])}'")
            began_at = time.monotonic()
            STEPS[name](site)
            site.check()
            assert not counts.failures, f"requests failed during {name}"
            with capsys.disabled():
                print(f"\n{name}: {time.monotonic() - began_at:.0f} s", end="")
    with capsys.disabled():
        print(
            f"\n{len(plan)} steps, {counts.answered} requests, {len(site.rows)} rows and"
            f" {len(site.uploads)} uploads, of which none was lost"
        )
