"""Test that the chaos report starts with the result and any violations, and escapes its input.

`good` returns the observations of a clean run. The report names invariants by their numbers in
docs/ARCHITECTURE.md: I6 is that a Service stays available, and I9 that a node changes only its own
objects.
"""

from __future__ import annotations

from html.parser import HTMLParser

from tests.chaos.checkers.sample import SERVICE, good, request
from tests.chaos.evaluation import check_promises
from tests.chaos.evidence import Attempt, Evidence
from tests.chaos.report.page import page


class Text(HTMLParser):
    """The text of an HTML page in document order, without its style sheet.

    `words` holds each run of text between two tags, which may be a whole sentence.
    """

    def __init__(self, html: str) -> None:
        super().__init__()
        self.words: list[str] = []
        self.tags = [""]
        self.feed(html)
        self.close()

    def handle_starttag(self, tag: str, attrs: object) -> None:
        self.tags.append(tag)

    def handle_data(self, data: str) -> None:
        if self.tags[-1] != "style" and data.strip():
            self.words.append(data.strip())


def render_report(evidence: Evidence) -> Text:
    return Text(page(evidence, check_promises(evidence, SERVICE)))


def test_report_of_a_clean_run() -> None:
    report = render_report(good())
    assert report.words[1] == "All 11 checked invariants held"
    assert "node-1 loses power" in report.words
    assert any("--seed 7" in word for word in report.words)


def test_violations_come_first_with_their_time() -> None:
    evidence = good()
    evidence.requests.append(request(33.0, answer="refused", ok=False))
    evidence.attempts.append(Attempt(5.0, "node-1", "change another Node", False, ""))
    report = render_report(evidence)
    assert report.words[1] == "I6 violated at 0:33, I9 violated at 0:05"
    timeline_row_index = report.words.index("violations")
    assert any("it succeeded" in word for word in report.words[:timeline_row_index])


def test_external_text_is_escaped() -> None:
    evidence = good()
    evidence.requests.append(request(33.0, answer="<script>alert(1)</script>", ok=False))
    assert "script" not in render_report(evidence).tags


def test_an_empty_run_has_a_report() -> None:
    assert render_report(Evidence(1, 1.0, ())).words


def test_an_interrupted_run_reports_only_its_finished_rounds() -> None:
    evidence = good()
    evidence.counts = {}
    evidence.settlings.pop()
    evidence.requests.append(request(33.0, answer="refused", ok=False))
    title = render_report(evidence.interrupted("a signal")).words[1]
    assert title.startswith("Incomplete run (a signal). All ") and "11" not in title
    evidence.attempts.append(Attempt(5.0, "node-1", "change another Node", False, ""))
    assert render_report(evidence.interrupted("a signal")).words[1].endswith("I9 violated at 0:05")
