"""What the differential suite promises, as far as that needs no container."""

from pathlib import Path

import pytest

from tests.applications.compose import compiling
from tests.differential import intended, scenarios, steps
from tests.differential.mismatches import Mismatch
from tests.differential.projects import DrawnProject, DrawnService
from tests.differential.scenarios import UP, ScenarioStep

MANUAL = Path(__file__).parents[2] / "docs/reference/compose.md"


def test_the_manual_lists_the_same_differences():
    section = MANUAL.read_text().partition("\n## Differences from Docker Compose\n")[2]
    rows = [line for line in section.partition("\n#")[0].splitlines() if line.startswith("| ")]
    assert rows[1:] == [f"| {each.difference} | {each.reason} |" for each in intended.DIFFERENCES]


@pytest.mark.parametrize("seed", range(1, 11))
def test_a_seed_draws_the_same_acceptable_project_each_time(tmp_path, seed):
    scenario = scenarios.draw(seed)
    assert scenario == scenarios.draw(seed)
    assert {"up", "restart", "crash", "down"} <= {step.verb for step in scenario}
    for name in scenario[-1].project.services:
        (tmp_path / name).mkdir()
    steps.write_files(tmp_path / "project", scenario[-1].project)
    assert compiling.project(tmp_path / "project").objects


@pytest.mark.parametrize(
    ("words", "fact", "docker", "holdfast", "is_listed"),
    [
        (("stop",), "text /tmp/by-web", "0~", None, False),
        (("restart",), "text /tmp/by-web", "0~", None, False),
        (UP, "variable HOLDFAST_WORD_1", None, "secret", True),
        (("stop",), "text /data/by-web", "0~", None, False),
        (("down",), "text /data/by-web", "0~1~", "1~", False),
        (UP, "connect web:82", "unknown name", "web", False),
        (UP, "connect web:82", "web", "no connection", False),
        (UP, "groups", "0", "0 50", False),
        (UP, "hooks", "[@hook pre_start]", None, False),
        (UP, "starts", "1", "0", False),
    ],
)
def test_no_entry_excuses_lost_volumes_more_access_or_skipped_work(
    words, fact, docker, holdfast, is_listed
):
    web = DrawnService("web", "plain", 82, 20_000, {"volumes": ["data:/data"], "user": "app"})
    project = DrawnProject("p", {"web": web})
    history = [ScenarioStep(each, project) for each in (UP, words, UP)]
    assert bool(intended.explain(Mismatch(history, "web", fact, docker, holdfast))) == is_listed
