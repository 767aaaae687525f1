"""Test that docs/reference/pod-support.md is up to date and that each working field has a test.

`shown.SHOWN` names the test that demonstrates each field, and the field name `shown.REST` stands
for all remaining fields of a type. `shown.IDLE` lists the fields that are accepted but have no
effect. A row's `refused` is set if the API rejects that field.
"""

from __future__ import annotations

import re

from tests.api.support import fields, mentions, page, shown


def test_every_supported_field_has_a_test_that_mentions_it() -> None:
    problems = []
    for table, rows in fields.tables().items():
        for row in rows:
            if row.refused or (table, row.name) in shown.IDLE:
                continue
            test = shown.test_of(table, row.name)
            if not test:
                problems.append(f"{table}.{row.name} has no test")
            elif not (source := mentions.source_of(test)):
                problems.append(f"{table}.{row.name}: there is no test {test}")
            elif not re.search(rf"\b{row.name}\b", source):
                problems.append(f"{table}.{row.name}: {test} does not mention it")
    assert not problems, "fix these entries in tests/api/support/shown.py:\n" + "\n".join(problems)


def test_no_test_is_listed_for_a_rejected_or_removed_field() -> None:
    supported = {
        (table, row.name)
        for table, rows in fields.tables().items()
        for row in rows
        if not row.refused
    }
    covered = {(table, name) for table, by_field in shown.SHOWN.items() for name in by_field}
    extra = {entry for entry in (covered | set(shown.IDLE)) - supported if entry[1] != shown.REST}
    assert not extra, f"take them out of tests/api/support/shown.py: {sorted(extra)}"


def test_generated_page_is_up_to_date() -> None:
    assert page.PAGE.read_text() == page.text(), f"regenerate it with `{page.COMMAND}`"
