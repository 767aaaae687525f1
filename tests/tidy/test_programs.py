"""Check that every list of Holdfast's programs agrees with `holdfast.cli.program_table`.

Some files, such as pyproject.toml and the Ansible modules, cannot import that table and therefore
repeat the list.
"""

from __future__ import annotations

import configparser
import re
import tomllib

import pytest

from holdfast.cli.program_table import PROGRAMS, MachineRole, names_with_role
from tests.tidy.source import PARTS, ROOT


def _text(path: str) -> str:
    return (ROOT / path).read_text()


def _words(path: str, pattern: str) -> set[str]:
    """Return the words in the first group of the pattern's first match in the file."""
    match = re.search(pattern, _text(path))
    assert match, f"{path} no longer matches {pattern}"
    return set(re.findall(r"\w+", match[1]))


@pytest.mark.parametrize("name", PROGRAMS)
def test_the_program_is_packaged_and_checked(name: str) -> None:
    assert (ROOT / "holdfast" / name / "__main__.py").exists(), f"link holdfast/{name} to ../{name}"
    lint = tomllib.loads(_text("pyproject.toml"))["tool"]["ruff"]["lint"]
    assert name in lint["flake8-tidy-imports"]["banned-api"], "add it to pyproject.toml"
    assert name in PARTS, "add it to PARTS in tests/tidy/source.py"


def test_import_rules_cover_every_program() -> None:
    rules = configparser.ConfigParser()
    rules.read(ROOT / ".importlinter")

    def modules_in(contract: str, key: str) -> set[str]:
        return set(rules[f"importlinter:contract:{contract}"][key].split())

    packages = {f"holdfast.{name}" for name in PROGRAMS}
    assert modules_in("programs", "modules") == packages
    assert modules_in("api", "forbidden_modules") >= packages
    assert modules_in("runtime", "source_modules") >= packages - {"holdfast.node"}


@pytest.mark.parametrize("name", PROGRAMS)
def test_the_program_has_a_unit(name: str) -> None:
    unit = _text(f"cli/features/machines/templates/holdfast-{name}.service.j2")
    assert f"bin/holdfast {name} " in unit
    assert PROGRAMS[name].dir_flag in unit


def test_the_purge_knows_every_program() -> None:
    assert _words("ansible/plugins/modules/purge.py", r"\nNAMES = \(([^)]*)\)") == set(PROGRAMS)


def test_the_launcher_installs_packages_for_node_programs() -> None:
    assert _words("bin/holdfast", r'\n(" up ".*)\)') == {"up", *names_with_role(MachineRole.NODE)}


def test_an_api_worker_that_runs_out_of_memory_does_not_stop_its_control_node() -> None:
    unit = _text("cli/features/machines/templates/holdfast-control.service.j2")
    assert "\nOOMPolicy=continue\n" in unit
