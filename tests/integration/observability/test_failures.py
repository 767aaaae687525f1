"""Test that everyday failures of real containers are listed and explained with their cause."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.integration.observability import failures
from tests.integration.observability.failures import FAILURES, NAMESPACE, EverydayFailure
from tests.machines.light.browsers import browser_tab, chromium
from tests.support.cluster import Cluster, started_cluster
from tests.support.waiting import eventually, until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

VIEWER = """
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: viewer}
roleRef: {kind: ClusterRole, name: view}
subjects: [{kind: User, name: viewer}]
"""


@pytest.fixture(scope="module")
def lab() -> Iterator[Cluster]:
    with started_cluster("--nodes=2") as lab, failures.failing(lab):
        yield lab


@pytest.mark.parametrize("failure", FAILURES, ids=lambda failure: failure.title)
def test_why_names_the_root_cause(lab: Cluster, failure: EverydayFailure) -> None:
    eventually(  # A restarting container passes through states that say less.
        lambda: lab.holdfast("why", failure.subject, "-n", failure.namespace or "default"),
        lambda output: all(text in output for text in failure.cause),
        f"`why` says {failure.cause}",
        failures.WAIT_S,
        failures.POLL_S,
    )


def test_a_failed_job_shows_the_log_of_its_deleted_pod(lab: Cluster) -> None:
    until(lambda: "| table 42" in lab.holdfast("why", "job/migrate", "-n", NAMESPACE), "the log")


def test_each_root_cause_is_listed_once_and_the_lost_node_first(lab: Cluster) -> None:
    expected = sorted(failure.path for failure in FAILURES)
    until(lambda: sorted(failures.listed_causes(lab)) == expected, "exactly the failures")
    assert next(iter(failures.listed_causes(lab))) == f"node/{failures.LOST_NODE}"


def _is_shown(page: Page, failure: EverydayFailure) -> bool:
    name = page.get_by_role("link", name=failure.subject.partition("/")[2], exact=True)
    header = page.locator(".problem-header").filter(has=name)
    return all(header.filter(has_text=text).count() == 1 for text in failure.cause)


def test_the_first_page_of_the_dashboard_names_each_root_cause(lab: Cluster) -> None:
    with chromium(lab) as browser, browser_tab(browser) as tab:
        tab.open(lab.holdfast("dashboard").partition("#")[2].strip())
        missing, deadline = [*FAILURES], time.monotonic() + failures.WAIT_S
        while missing:  # The list has two pages, and a restart can move a problem between them.
            assert time.monotonic() < deadline, [failure.title for failure in missing]
            for button in ("Next", "Previous"):
                tab.page.get_by_role("button", name=button, exact=True).click()
                time.sleep(failures.POLL_S)
                missing = [failure for failure in missing if not _is_shown(tab.page, failure)]
        tab.inspect("failures")
        tab.page.get_by_role("link", name="migrate", exact=True).first.click()
        expect(tab.page.get_by_text("table 42 is missing").first).to_be_visible()


def test_a_viewer_gets_the_problems_of_one_namespace(lab: Cluster) -> None:
    assert "forbidden" in lab.refused("why", "-A", "--as=viewer")
    lab.holdfast("apply", "-n", NAMESPACE, "-f", "-", stdin=VIEWER)
    expected = sorted(failure.path for failure in FAILURES if failure.namespace == NAMESPACE)
    until(
        lambda: sorted(failures.listed_causes(lab, "--as=viewer")) == expected,
        "exactly the namespace's failures",
    )
