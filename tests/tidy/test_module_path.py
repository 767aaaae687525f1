"""No Python that Holdfast starts has the user's current folder on its module path.

`python -m` and `python -c` put that folder first, so a project's `secrets.py` would replace the
standard library's, often in a process of root. The options `-P` and `-I` prevent that.
"""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

from tests.tidy.source import product

ROOT = Path(__file__).parents[2]
_PYTHON = re.compile(r"sys\.executable|python", re.IGNORECASE)
_COMMAND = re.compile(
    r"""(?:python[\d.]*\}?|\$(?:PYTHON|base|candidate)"?)"""
    r"((?: -[A-Za-z]+| utf8)*?) -([A-Za-z]*)[mc] "
)
_OWN_FOLDER = re.compile(r"""^cd (?:"\$ROOT"|-- "\$\(dirname "\$0"\)")$""", re.MULTILINE)
"""A script's change to its own source folder, after which the current folder is not the user's."""


def unsafe_arguments(code: str) -> list[int]:
    """Return the lines on which a list of arguments runs Python with a bare `-m` or `-c`."""
    lines = []
    for node in ast.walk(ast.parse(code)):
        items = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
        words = [item.value for item in items if isinstance(item, ast.Constant)]
        is_bare = ("-m" in words or "-c" in words) and "-P" not in words and "-I" not in words
        if is_bare and any(_PYTHON.search(ast.unparse(item)) for item in items):
            lines.append(items[0].lineno)
    return lines


def unsafe_commands(text: str) -> list[str]:
    """Return the lines of a script, unit or playbook that do the same in the caller's folder."""
    return [
        line
        for line in _OWN_FOLDER.split(text)[0].splitlines()
        if (found := _COMMAND.search(line))
        and not {"P", "I"} & set(found[1] + found[2])
        and '(cd "$ROOT" &&' not in line
    ]


def test_the_programs_start_python_safely() -> None:
    found = [
        f"{source.path}:{line}"
        for source in product()
        if re.search(r'"-[mc]"', source.text)
        for line in unsafe_arguments(source.text)
    ]
    assert not found, "write -Pm or -Pc"


def test_scripts_units_and_playbooks_start_python_safely() -> None:
    patterns = ("bin/*", "bundle/**/*.sh", "ansible/**/*.yml", "cli/features/machines/templates/*")
    files = [path for pattern in patterns for path in ROOT.glob(pattern) if path.is_file()]
    files += [ROOT / "bundle/package/source.py", ROOT / "cli/features/machines/switch.py"]
    found = [f"{path}: {line}" for path in files for line in unsafe_commands(path.read_text())]
    assert not found, "add -P, or -I if the Python may be older than 3.11"


@pytest.mark.parametrize(("flags", "is_unsafe"), [("-m", True), ("-c", True), ("-Pm", False)])
def test_the_rules_find_the_mistake(flags: str, is_unsafe: bool) -> None:
    assert bool(unsafe_arguments(f"run([sys.executable, '{flags}', name])")) == is_unsafe
    assert bool(unsafe_arguments(f"start(python.parent / 'x', '{flags}', name)")) == is_unsafe
    assert bool(unsafe_commands(f'exec "$PYTHON" -S {flags} name')) == is_unsafe
