"""Plain `bin/test` stays within its time, and `bin/test --slow` runs all other quick tests."""

import os
import subprocess
import sys

import pytest

from tests import durations
from tests.durations import INTEGRATION, UNIT, UNIT_BUDGET_S, FileDuration, FileKey, PartSelector
from tests.tidy.source import ROOT

RECORDING_CONFTEST = """
from tests import durations

def pytest_configure(config):
    config.pluginmanager.register(durations.DurationRecorder(config.rootpath, durations.UNIT))
"""


def test_a_file_without_a_record_is_in_the_fast_part():
    assert PartSelector(ROOT, "fast", UNIT).selects("tests/test_new.py")


@pytest.mark.parametrize("path", durations.DAILY_PATH)
def test_the_record_of_the_daily_path_fits_its_budget(path):
    assert durations.read(ROOT)[path, INTEGRATION].seconds <= durations.DAILY_PATH_BUDGET_S


@pytest.mark.parametrize("kind", [UNIT, INTEGRATION])
def test_every_file_is_in_exactly_one_part(kind):
    fast, slow = (PartSelector(ROOT, part, kind) for part in ("fast", "slow"))
    paths = ["tests/test_new.py", *(key.path for key in durations.read(ROOT))]
    assert all(fast.selects(path) != slow.selects(path) for path in paths)


def test_ci_runs_both_parts_of_the_tests_and_of_the_checks():
    lines = set((ROOT / ".ci/run").read_text().splitlines())
    assert {"bin/test --all", "bin/check --quick", "in_background 'bin/check --slow'"} <= lines


def test_the_budget_goes_to_the_cheapest_cases():
    records = {
        FileKey("one_slow_case", UNIT): FileDuration(1, 1, 0.3 * UNIT_BUDGET_S),
        FileKey("many_cases", UNIT): FileDuration(1, 1000, 0.8 * UNIT_BUDGET_S),
        FileKey("many_cases", INTEGRATION): FileDuration(1, 9000, UNIT_BUDGET_S),
    }
    assert durations.slow_unit_files(records) == {"one_slow_case"}


def test_a_file_is_unmeasured_until_it_has_passed_with_all_its_tests(tmp_path):
    tests = tmp_path / "tests"
    tests.mkdir()
    durations.write(tmp_path, {})
    (tmp_path / "conftest.py").write_text(RECORDING_CONFTEST)
    (tests / "test_good.py").write_text("def test_one(): assert True\n")
    (tests / "test_bad.py").write_text("def test_one(): assert False\n")
    environment = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=environment, check=False)
    assert durations.unmeasured(tmp_path) == ["tests/test_bad.py"]
    with (tests / "test_good.py").open("a") as file:
        file.write("def test_two(): assert True\n")
    assert durations.unmeasured(tmp_path) == ["tests/test_bad.py", "tests/test_good.py"]
