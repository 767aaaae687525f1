"""What the suite `swarm` promises, as far as that needs no container."""

from pathlib import Path

import pytest

from holdfast.applications.compose.reading import DescribeOptions
from tests.applications.compose import compiling
from tests.swarm import differences, stacks

MANUAL = Path(__file__).parents[2] / "docs/reference/swarm.md"


@pytest.mark.parametrize("difference", differences.DIFFERENCES)
def test_the_manual_lists_each_difference(difference):
    assert f"\n| {difference} | " in MANUAL.read_text()


@pytest.mark.parametrize("seed", range(1, 21))
def test_each_stack_is_accepted_without_a_warning(tmp_path, seed):
    assert stacks.draw(seed) == stacks.draw(seed)
    (tmp_path / "compose.yaml").write_text(stacks.draw(seed).document(1))
    result = compiling.project(tmp_path, DescribeOptions(rolls_back=True), rolls_back=True)
    assert result.warnings == []


@pytest.mark.parametrize(
    ("subject", "swarm", "holdfast"),
    [
        ("web, update: keeps its data", "True", "False"),
        ("web, update: keeps its delay", "True", "False"),
        ("web, update: order", "stop-first", "neither"),
        ("web, at first: nodes", "['node-1']", "['node-2']"),
    ],
)
def test_no_difference_excuses_lost_data_haste_or_another_node(subject, swarm, holdfast):
    assert not differences.explain(stacks.draw(2), subject, swarm, holdfast)
