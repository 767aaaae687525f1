"""Five programs that we did not write are each deployed with one command, used, and released."""

from __future__ import annotations

import os
import re
import time

import pytest

from tests.integration.stacks import programs
from tests.integration.stacks.teams import DEPLOY
from tests.integration.stacks.visitors import StackBrowser, steady_visits
from tests.support.cluster import HOLDFAST, cluster, node_address

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

CHANGES = {
    "wagtail": ("home/templates/home/home_page.html", "/"),
    "redmine": ("release.txt", "/release.txt"),
    "wordpress": ("release.txt", "/release.txt"),
    "nextjs": ("release.txt", "/release.txt"),
    "gitea": ("release.txt", "/assets/release.txt"),
}
"""For each stack, the file that its second release changes, and the path that shows it."""
LINE = "the second release\n"


@pytest.fixture(scope="module")
def lab():
    with cluster() as running, node_address(running):
        running.run(HOLDFAST, "up", "--detach", timeout_s=600)
        yield running


def _read_stream_in_parts(browser: StackBrowser) -> None:
    """The page ends only after the request that follows its first part."""
    with browser.visit("/stream?key=parts&seconds=600", stream=True) as response:
        parts, page = response.iter_content(None), b""
        while b"the first part" not in page:
            page += next(parts)
        assert b"the last part" not in page
        browser.visit("/stream?key=parts&finish=1")
        assert b"the last part" in b"".join(parts)


def _read_slow_stream(browser: StackBrowser) -> None:
    assert "the last part" in browser.visit("/stream?key=slow&seconds=3").text


@pytest.mark.parametrize("stack", CHANGES)
def test_a_program_keeps_serving_and_keeps_its_upload(stack, new_team, capsys):
    team = new_team(stack, stack)
    assert f"https://{team.host}/" in team.holdfast(*DEPLOY).output
    with team.browser() as browser:
        if stack == "nextjs":
            _read_stream_in_parts(browser)
            use = _read_slow_stream
        else:
            content = os.urandom(1 << 19).hex().encode()
            upload = getattr(programs, stack)(team, browser, content)

            def use(visitor: StackBrowser) -> None:
                assert visitor.visit(upload).content == content, "the upload has changed"

        use(browser)
        file, path = CHANGES[stack]
        (team.folder / file).parent.mkdir(parents=True, exist_ok=True)
        (team.folder / file).write_text(LINE)
        served_at = []

        def read_change(visitor: StackBrowser) -> None:
            if visitor.visit(path).text == LINE:
                served_at.append(time.monotonic())

        with steady_visits(browser, use, read_change) as counts:
            release = team.holdfast(*DEPLOY)
            team.wait_for_old_pods()
        assert re.search(r"\([0-9.]+(B|Ki) sent of", release.output), release.output
        assert browser.visit(path).text == LINE
        use(browser)
    with capsys.disabled():
        print(
            f"\n{stack}: a change of one line was served {served_at[0] - release.built_at:.1f} s"
            f" after the build's end; {counts.answered} visits, of which none failed"
        )
    team.holdfast("app", "remove", "--delete-data", "--yes")
