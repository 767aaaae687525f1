"""The release gate, the nightly set and their results."""

import re
import shutil
import subprocess

import pytest

from holdfast.api.feature_table import FEATURES
from tests import suite_gate, suite_inputs, suite_results, suite_runner, suite_sets
from tests.sampling import sample
from tests.suite_gate import GATE, SHORT
from tests.suite_results import REPORT, RESULTS, SuiteResult
from tests.suites import ROOT, SUITES, LongSuite

GOOD = LongSuite("etcd", 1, "", commands=("echo 3 passed in 0.1s",))
BAD = GOOD._replace(commands=("false", "true"))
QUICK_GATE = [GOOD._replace(name=form.name, commands=("echo seed {seed}",)) for form in GATE]


def commit(clone, path, text=""):
    (clone / path).parent.mkdir(parents=True, exist_ok=True)
    (clone / path).write_text(text)
    script = "git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qma"
    subprocess.run(["sh", "-ec", script], cwd=clone, check=True)


def results(clone):
    return suite_results.read(clone / RESULTS)


def outstanding(clone):
    return list(suite_sets.outstanding(results(clone), suite_results.tested_commit(clone)))


@pytest.fixture
def clone(tmp_path):
    for path, text in ((RESULTS, "{}"), (".gitignore", "/build/"), ("control/main.py", "")):
        commit(tmp_path / "clone", path, text)
    return tmp_path / "clone"


def test_a_result_lasts_until_the_product_changes(clone):
    assert suite_runner.run(clone, QUICK_GATE, is_set=True) == 0
    seed = suite_sets.seed_of(suite_results.tested_commit(clone))
    assert f"| Passed | seed {seed} |" in (clone / REPORT).read_text()
    commit(clone, "docs/index.md", "text")
    commit(clone, "README.md", "figures")
    assert outstanding(clone) == []
    commit(clone, "control/main.py", "changed")
    assert suite_runner.run(clone, QUICK_GATE[:1], is_set=True) == 0
    assert outstanding(clone) == [form.name for form in GATE[1:]]


def test_a_nightly_failure_holds_up_every_release_until_the_suite_passes(clone):
    assert suite_runner.run(clone, [BAD], is_set=True) == 1
    commit(clone, "control/main.py", "changed")
    assert suite_runner.run(clone, [GOOD], ["-k", "one"]) == 0
    subprocess.run(["git", "clone", "-q", clone, clone.with_name("other")], check=True)
    assert "etcd" in outstanding(clone)
    assert "etcd" in outstanding(clone.with_name("other"))
    assert suite_runner.run(clone, [GOOD]) == 0
    assert "etcd" not in outstanding(clone)


def test_runs_by_name_and_runs_with_local_changes_leave_nothing_to_commit(clone):
    assert suite_runner.run(clone, [GOOD, QUICK_GATE[0]]) == 0
    (clone / "notes.md").write_text("not committed")
    assert suite_runner.run(clone, [GOOD], is_set=True) == 1
    assert results(clone) == {}


def test_a_second_attempt_does_not_hide_the_first(clone):
    assert suite_runner.run(clone, [BAD, GOOD], is_set=True) == 1
    assert "| Passed (earlier failures: 1) | 3 passed |" in (clone / REPORT).read_text()


def test_a_shard_does_not_undo_the_results_of_another(clone, tmp_path):
    old, new = SuiteResult("old", True, "", 1), SuiteResult("new", False, "", 1)
    suite_results.record(clone, {"etcd": old, "helm": old, "mcs": old})
    for name in ("etcd", "helm"):
        suite_results.record(shutil.copytree(clone, tmp_path / name), {name: new})
    suite_results.merge(clone, [tmp_path / name / RESULTS for name in ("etcd", "helm")])
    assert results(clone) == {"etcd": new, "helm": new, "mcs": old}


def test_the_workflows_shards_have_every_suite_once_and_are_even():
    workflow = (ROOT / ".github/workflows/nightly.yml").read_text()
    shards = [suite_sets.shard(text) for text in re.findall(r"\b\d+/\d+\b", workflow)]
    assert sorted(suite for shard in shards for suite in shard) == sorted(SUITES)
    minutes = [suite_sets.minutes_of(shard) for shard in shards]
    assert max(minutes) <= 1.1 * min(minutes)


def test_the_gate_checks_every_promise_within_its_time():
    promised = re.findall(r"(?m)^\| I(\d+) \|", (ROOT / "docs/ARCHITECTURE.md").read_text())
    assert set().union(*suite_gate.PROMISES.values()) == set(map(int, promised))
    assert {name + SHORT for name in suite_gate.PROMISES} <= {form.name for form in GATE}
    assert suite_sets.minutes_of(GATE) < suite_gate.MINUTES_MAX


def test_a_sample_is_repeatable_and_other_seeds_cover_the_rest():
    names = list("abcdefghij")
    assert sample(names, 3, 7) == sample(reversed(names), 3, 7)
    assert len(sample(names, 3, 7)) == 3
    assert {name for seed in range(30) for name in sample(names, 3, seed)} == set(names)


@pytest.mark.parametrize("feature", FEATURES)
def test_a_change_of_one_feature_is_checked_in_under_45_minutes(feature):
    path = f"control/features/{feature}/setup.py"
    touched = [form for form in GATE if suite_inputs.touches(path, form)]
    assert len(touched) > len(suite_inputs.ACROSS_FEATURES)
    assert suite_sets.minutes_of(touched) < 45, "add it to BY_FEATURE in tests/suite_inputs.py"


@pytest.mark.parametrize(
    ("path", "touched", "untouched"),
    [
        ("ansible/playbooks/site.yml", "chaos", "seeds"),
        ("bundle/package/deb.py", "lifecycle", "seeds"),
        ("applications/model/names.py", "applications", "netpol"),
        ("docs/tutorial.md", "tutorial", "ansible"),
        ("tests/integration/lifecycle/web.yaml", "drills", "seeds"),
        ("tests/integration/lifecycle/test_reboots.py", "lifecycle", "drills"),
        ("tests/sim/core/run.py", "mutants", "mcs"),
    ],
)
def test_a_change_touches_the_suites_that_use_it(path, touched, untouched):
    by_name = {suite.name: suite for suite in SUITES}
    assert suite_inputs.touches(path, by_name[touched])
    assert not suite_inputs.touches(path, by_name[untouched])


def test_the_features_name_suites_that_exist():
    named = {*suite_inputs.ACROSS_FEATURES, *" ".join(suite_inputs.BY_FEATURE.values()).split()}
    assert named <= {suite.name for suite in SUITES}


@pytest.mark.parametrize("last", ["4 passed in 9.07s", "==== 4 passed in 547.99s (0:09:07) ===="])
def test_the_summary_is_that_of_pytest_with_and_without_verbose(last) -> None:
    assert suite_results.summary_of(f"collected 4 items\n{last}\n") == "4 passed"
