"""Laravel behind its own nginx, with a worker and a scheduler, gets ten releases under load."""

from __future__ import annotations

import itertools
import re

import pytest

from tests.integration.stacks.teams import DEPLOY, StackTeam
from tests.integration.stacks.visitors import StackBrowser, steady_visits
from tests.support.cluster import HOLDFAST, cluster, node_address
from tests.support.waiting import eventually

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

RELEASES = 10
_MIGRATION = """<?php
return new class extends Illuminate\\Database\\Migrations\\Migration {
    public function up(): void
    {
        Illuminate\\Support\\Facades\\DB::statement('ALTER TABLE shipments ADD note_%d text');
    }
};
"""


@pytest.fixture(scope="module")
def lab():
    with cluster() as running, node_address(running):
        running.run(HOLDFAST, "up", "--detach", timeout_s=600)
        yield running


def _read_page(browser: StackBrowser) -> tuple[int, str]:
    """Return the home page's release and its stylesheet, which must be at least as new."""
    page = browser.visit("/").text
    match = re.search(r'href="(.+?)">\s*<h1>Release (\d+)', page)
    assert match, page
    assert int(browser.visit(match[1]).text.split()[1]) >= int(match[2]), page
    return int(match[2]), match[1]


def _release(team: StackTeam, number: int) -> None:
    (team.folder / "release.txt").write_text(f"{number}\n")
    migration = team.folder / f"database/migrations/2024_01_02_{number:06}_add_note_{number}.php"
    migration.write_text(_MIGRATION % number)
    team.holdfast(*DEPLOY)


def test_ten_releases_of_laravel_fail_no_request_and_no_job(new_team, capsys):
    team = new_team("laravel", "laravel")
    assert f"https://{team.host}/" in team.holdfast(*DEPLOY).output
    uploads, numbers = dict[str, str](), itertools.count()

    def order(visitor: StackBrowser) -> None:
        text = f"order {next(numbers)}"
        uploads[text] = visitor.visit("/orders", "POST", files={"order": ("order.txt", text)}).text
        assert visitor.visit(uploads[text]).text == text

    with team.browser() as browser:
        stylesheets = [_read_page(browser)[1]]
        with steady_visits(browser, _read_page, lambda each: each.visit("/slow"), order) as counts:
            for number in range(2, RELEASES + 2):
                _release(team, number)
                team.wait_for_old_pods()
                served, stylesheet = _read_page(browser)
                stylesheets.append(stylesheet)
                assert (served, browser.visit(stylesheet).text) == (number, f"/* {number} */\n")
                browser.visit(stylesheets[-2])
                for removed in stylesheets[-3:-2]:
                    assert browser.get(f"https://{team.host}{removed}").status_code == 404
        report = eventually(
            lambda: browser.visit("/report").json(),
            lambda found: not found["waiting"] and found["ticks"],
            "the queue is empty, and the scheduler has run",
            180,
        )
        assert sorted(each["order"] for each in report["shipments"]) == sorted(uploads)
        assert max(each["release"] for each in report["shipments"]) == RELEASES + 1
        assert len(report["ticks"]) == len({*report["ticks"]})
        assert report["migrations"] == RELEASES + 1
        assert all(browser.visit(path).text == text for text, path in uploads.items())
    with capsys.disabled():
        print(f"\nlaravel: {counts.answered} visits and {len(uploads)} jobs, of which none failed")
    team.holdfast("app", "remove", "--delete-data", "--yes")
