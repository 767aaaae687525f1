"""Generates the reference of annotations.

The keys come from the code: every qualified name in a string of the programs, and every name that
the parser of Ingress annotations asks for. annotations.yaml describes each key, or says that it is
not an annotation. Generation fails if the two disagree, so the page is complete.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

import yaml

from holdfast.api.features.gateway.ingress.annotations import known_annotations
from tests.docs import markup

ROOT = Path(__file__).parents[2]
CATALOG = Path(__file__).with_name("annotations.yaml")
PROGRAMS = sorted(path.name for path in (ROOT / "holdfast").iterdir() if path.is_symlink())
_KEY = re.compile(r"([a-z0-9-]+\.)+(com|dev|io|org|sh)/(?!v[0-9])[\w.-]*")
_MENTION = re.compile(r"\.(com|dev|io|org|sh)/")


def keys_in(source: str) -> Iterator[str]:
    """Yield the qualified names and prefixes in a module, also those joined from its constants."""
    tree, constants = ast.parse(source), dict[str, str]()

    def text_of(node: ast.AST) -> str:
        match node:
            case ast.Constant(str(value)):
                return value
            case ast.Name(name) | ast.FormattedValue(ast.Name(name)):
                return constants.get(name, "?")
            case ast.JoinedStr(parts):
                return "".join(map(text_of, parts))
            case ast.BinOp(left, ast.Add(), right):
                return text_of(left) + text_of(right)
        return "?"

    for statement in tree.body:
        match statement:
            case ast.Assign([ast.Name(name)], value):
                constants[name] = text_of(value)
    yield from filter(_KEY.fullmatch, map(text_of, ast.walk(tree)))


def keys_in_code() -> set[str]:
    """Return all keys that the programs mention."""
    keys = set(known_annotations())
    for program in PROGRAMS:
        for path in (ROOT / program).rglob("*.py"):
            if _MENTION.search(source := path.read_text()):
                keys.update(keys_in(source))
    return keys


def text() -> str:
    """Return the page. Raises ValueError if the catalog lacks a key, or has an unused one."""
    catalog, described = yaml.safe_load(CATALOG.read_text()), set[str]()
    blocks = ["# Annotations", markup.GENERATED.format(source="the code")]
    for section in catalog["sections"]:
        rows = []
        for names, cells in section["rows"].items():
            described.update(section.get("prefix", "") + name for name in names.split())
            rows.append([", ".join(map(markup.code, names.split())), *cells.split(" | ")])
        table = markup.table(["Annotation", *section.get("columns", ["On", "Meaning"])], rows)
        blocks += [f"## {section['title']}", section["text"].strip(), table]
    keys = keys_in_code() | set(catalog["computed"].split())
    described = {name.removesuffix("*") for name in described}
    others = catalog["others"].split()
    missing = [key for key in keys - described if not any(fnmatchcase(key, p) for p in others)]
    if missing or described - keys:
        raise ValueError(
            f"{CATALOG.relative_to(ROOT)} must describe {sorted(missing)}, or list them under "
            f"`others`, and must not describe {sorted(described - keys)}"
        )
    return markup.document(blocks)
