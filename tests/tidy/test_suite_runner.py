"""The results of long suites are recorded, and last until a change can affect them."""

import subprocess

import pytest

from tests import suite_inputs, suite_results, suite_runner
from tests.suites import SUITES, LongSuite

GOOD = LongSuite("etcd", 1, "", commands=("echo 3 passed in 0.1s",))
BAD = LongSuite("helm", 1, "", commands=("false", "true"))


def test_a_result_lasts_until_the_product_changes(tmp_path):
    def commit(path, text):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
        script = (
            "git init -q; git add .; git -c user.name=a -c user.email=a@example.com commit -qma"
        )
        subprocess.run(["sh", "-ec", script], cwd=tmp_path, check=True)

    def outstanding():
        return list(suite_runner.outstanding(tmp_path, [BAD, GOOD]))

    commit(suite_results.RESULTS, "{}")
    commit(suite_results.PAGE, "")
    assert suite_runner.run(tmp_path, [GOOD], ["-k", "one"]) == 0
    assert outstanding() == [BAD, GOOD]
    assert suite_runner.run(tmp_path, [BAD, GOOD]) == 1
    assert "| `etcd` | Passed | 3 passed |" in (tmp_path / suite_results.PAGE).read_text()
    commit("docs/index.md", "text")
    assert outstanding() == [BAD]
    commit("control/main.py", "")
    (tmp_path / "notes.md").write_text("not committed")
    assert suite_runner.run(tmp_path, [GOOD]) == 0
    assert outstanding() == [BAD, GOOD]


@pytest.mark.parametrize(
    ("path", "touched", "untouched"),
    [
        ("ansible/playbooks/site.yml", "chaos", "seeds"),
        ("bundle/package/deb.py", "lifecycle", "seeds"),
        ("cli/features/compose/names.py", "applications", "netpol"),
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
