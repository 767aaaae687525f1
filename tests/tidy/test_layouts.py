"""Only the code that reads a site, or that words advice, may ask whether an application is one."""

from __future__ import annotations

import re

from tests.tidy.source import product

QUESTION = re.compile(
    r"\b(is_site|has_file|SITES?|PROJECTS?)\b"
    r'|"(Site|Project)"'
    r"|\b(layout|layout\.kind|\)\.kind) (==|!=|in|not in) (?!layout\b)"
    r"|(==|!=) layouts\.(site|project)\("
)
READERS = {
    "model/layouts.py",
    "model/validation.py",  # Checks what a hand-written spec may have.
    "compose/description.py",  # Merges flags into the last description.
    "commands/app/promote_sources.py",  # Does that with the image of another environment.
    "commands/projects/targets.py",  # Decides what a folder would become.
    "controller/dashboard/deploy.py",
    "controller/dashboard/requests.py",
    "controller/report_service.py",  # Checks the layout in a request.
}
ADVISERS = {
    "model/privileges.py",
    "model/sole_writers.py",
    "planner/gaps.py",
    "planner/guards.py",
    "controller/candidates.py",
    "controller/quotas.py",
    "commands/app/remove.py",
    "commands/releases/dry_runs.py",  # Orders the objects that it prints.
    "commands/compose/subcommands/ls.py",  # Lists only projects.
}
"""The modules whose output names the command, flag or key that fits the application."""


def test_nothing_else_asks_whether_an_application_is_a_site() -> None:
    found = {
        str(source.path.relative_to("applications"))
        for source in product()
        if source.path.parts[0] == "applications" and "migration" not in source.path.parts
        if QUESTION.search(source.text)
    }
    assert found == READERS | ADVISERS, "read a field of `ApplicationLayout`, or add one to it"
