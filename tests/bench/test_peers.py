"""Test the command line, the table and the check of wrk's responses in `bin/bench peers`."""

from __future__ import annotations

import pytest

from bench.peers import __main__ as peers
from bench.peers import large_objects, rows


def test_default_is_all_rows_of_both_systems_at_full_size() -> None:
    systems, selected, sizes = peers.parse([])
    assert systems == ["holdfast", "kubernetes"]
    assert selected == ["pods", "memory", "get", "create", "watch", "list", "secrets", "custom"]
    assert (sizes.pods, sizes.nodes, sizes.watchers) == (5000, 1000, 1000)


def test_rows_systems_and_sizes_can_be_selected() -> None:
    selection = peers.parse(["watch", "--watchers", "10", "get", "--only", "holdfast"])
    assert selection == (["holdfast"], ["get", "watch"], rows.Sizes(watchers=10))
    assert peers.parse(["--api-workers", "2"])[2] == rows.Sizes(api_workers=2)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["gets"], "no row named gets"),
        (["--runs", "0"], "at least 1"),
        (["--nodes", "1"], "--pods must be at most 250 times --nodes"),
    ],
)
def test_wrong_command_line_is_explained(
    words: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        peers.parse(words)
    assert message in capsys.readouterr().err


def test_every_row_has_a_measurement() -> None:
    assert rows.ROWS.keys() == {"pods", "memory", "list", *rows.REQUEST_ROWS, *large_objects.ROWS}


def test_ratio_is_above_one_where_holdfast_is_better() -> None:
    samples: dict[str, rows.Samples] = {
        "holdfast": {("get", "per_s"): [7000, 8000, 9000], ("watch", "p99_ms"): [100]},
        "kubernetes": {("get", "per_s"): [2000], ("watch", "p99_ms"): [50]},
    }
    assert peers.table(samples).splitlines()[1:] == [
        "GET of one pod                      8,000 /s    2,000 /s   4.00",
        "A change reaches the watchers, p99    100 ms       50 ms   0.50",
    ]


def test_list_compares_time_and_size_in_both_encodings() -> None:
    names = ("took_s", "size_mb", "protobuf_took_s", "protobuf_size_mb")
    ours: rows.Samples = {("list", name): [1] for name in names}
    theirs: rows.Samples = {("list", name): [value] for value, name in enumerate(names, 2)}
    expected = {"list": 2, "list.size": 3, "list.protobuf": 4, "list.protobuf_size": 5}
    assert peers.ratios(ours, theirs) == expected


def test_wrk_summary_is_parsed() -> None:
    output = 'Running 5s test\n{"responses": 900, "failed": 0, "duration_us": 5000000}\n'
    assert rows.parse_wrk(output) == (900, 5.0)


@pytest.mark.parametrize(("responses", "failed"), [(900, 1), (0, 0)])
def test_run_of_wrk_without_only_successes_is_rejected(responses: int, failed: int) -> None:
    with pytest.raises(SystemExit, match=f"{failed} failures and {responses} responses"):
        rows.parse_wrk(f'{{"responses": {responses}, "failed": {failed}, "duration_us": 1}}')
