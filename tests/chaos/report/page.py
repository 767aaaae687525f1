"""Render the report of a chaos run as one self-contained HTML file, with violations first.

It shows one `CheckResult` per promise (invariant) in docs/ARCHITECTURE.md. The only file that it
reads is the style sheet next to this module.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from pathlib import Path

from tests.chaos.checkers.check_results import CheckResult, State
from tests.chaos.evidence import Evidence, Violation
from tests.chaos.faults import Kind
from tests.chaos.plan import clock
from tests.chaos.report.timeline import timeline

STYLE = Path(__file__).with_name("style.css")
BOOTING, MOMENTARY = (Kind.POWER, Kind.REBOOT), (Kind.KILL, Kind.RESTART)
"""The faults that last until the machine has booted again, and those that have no duration."""
SHOWN_MAX = 4
"""The most violations listed per invariant."""
CSS_CLASSES = {State.HELD: "held", State.BROKEN: "broken", State.UNCHECKED: "not"}


def page(evidence: Evidence, results: Sequence[CheckResult]) -> str:
    """Return the HTML document."""
    broken = [result for result in results if result.state == State.BROKEN]
    violations = [violation for result in broken for violation in result.violations]
    title = headline(results)
    if evidence.interruption:
        title = f"Incomplete run ({evidence.interruption}). {title}"
    return f"""<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>{escape(title)} · Holdfast under chaos</title>
<style>
{STYLE.read_text()}</style>
<h1 class="{"broken" if broken or evidence.interruption else "held"}">{escape(title)}</h1>
<p class="quiet">{escape(_run_summary(evidence))}</p>
{"".join(map(_violations_section, broken))}
<h2>Timeline</h2>
{timeline(evidence, violations)}
<h2>Invariants</h2>
<table>
{"".join(map(_row, results))}</table>
<h2>Faults</h2>
<table>
<tr><th>start<th>duration<th>fault<th>time to converge
{_fault_rows(evidence)}</table>
<p class="quiet">To repeat these faults on the same machines, run:
<code>bin/chaos --inventory FILE --minutes {evidence.minutes:g} --seed {evidence.seed}</code></p>
</html>
"""


def headline(results: Sequence[CheckResult]) -> str:
    """Return a summary that says which invariants were violated, and when."""
    broken = [result for result in results if result.state == State.BROKEN]
    if not broken:
        held_count = sum(result.state == State.HELD for result in results)
        return f"All {held_count} checked invariants held"
    names = [f"{result.promise} violated{_first_time(result.violations)}" for result in broken]
    return ", ".join(names)


def _first_time(violations: Sequence[Violation]) -> str:
    times = [v.at_s for v in violations if v.at_s is not None]
    return f" at {clock(min(times))}" if times else ""


def _run_summary(evidence: Evidence) -> str:
    machines = evidence.machines
    controls, nodes = (
        sum(entry.control for entry in machines),
        sum(entry.node for entry in machines),
    )
    planned = sum(len(entry.planned) for entry in evidence.plan)
    return (
        f"{len(evidence.injected)} of {planned} planned faults "
        f"in {clock(evidence.length_s)} minutes "
        f"on {len(machines)} machines ({controls} control, {nodes} with pods) · "
        f"seed {evidence.seed}"
    )


def _violations_section(result: CheckResult) -> str:
    lines = "".join(
        f"<li><time>{'' if violation.at_s is None else clock(violation.at_s)}</time>"
        f"<span>{escape(violation.sentence)}</span>"
        for violation in shortened(result.violations)
    )
    return (
        f'<section class="broken-promise"><b>{result.promise}</b> {escape(result.title)}'
        f"<ul>{lines}</ul></section>\n"
    )


def shortened(violations: Sequence[Violation]) -> list[Violation]:
    """Return the first few violations and the last one. The rest are usually repeats."""
    visible = list(violations[:SHOWN_MAX])
    if len(violations) > SHOWN_MAX:
        last = violations[-1]
        visible.append(Violation(last.at_s, f"the last of {len(violations):,}: {last.sentence}"))
    return visible


def _row(result: CheckResult) -> str:
    return (
        f'<tr><td class="number">{result.promise}<td '
        f'class="{CSS_CLASSES[result.state]}">{result.state}'
        f"<td>{escape(result.title)}<p>{escape(result.seen)}</p>\n"
    )


def _fault_rows(evidence: Evidence) -> str:
    """Return a table row for each injected fault.

    A settling is the wait for the cluster to converge after a round of faults. Its `left` describes
    what did not converge, and is empty if everything did.
    """
    rows = []
    settlings = list(evidence.settlings)
    for injected in evidence.injected:
        next_settling = next(
            (settling for settling in settlings if settling.at_s >= injected.began_s), None
        )
        settled = (
            ""
            if next_settling is None
            else "timed out"
            if next_settling.left
            else f"{next_settling.took_s:.1f} s"
        )
        ended_at_s = injected.back_s if injected.fault.kind in BOOTING else injected.undone_s
        duration_s = min(ended_at_s, evidence.length_s) - injected.began_s
        lasted = "" if injected.fault.kind in MOMENTARY else f"{duration_s:.1f} s"
        rows.append(
            f'<tr><td class="number">{clock(injected.began_s)}<td class="number">{lasted}'
            f'<td>{escape(str(injected.fault))}<td class="number">{settled}\n'
        )
    return "".join(rows)
