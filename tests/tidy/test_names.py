"""Check that names use the usual Kubernetes terms, and that public class names are unique."""

from __future__ import annotations

import ast
import re
from collections import defaultdict
from collections.abc import Iterator

import pytest

from tests.tidy.source import Source, everything, product

RETIRED = {
    "again_at": "requeue_at",
    "aside": "offload, worker thread",
    "(?<!certificate_)authority": "CA",
    "beats?": "heartbeat",
    "customs": "CRD, custom resource",
    "departures?": "endpoint draining, deletion",
    "disuse": "image garbage collection",
    "doors?": "handler, interceptor",
    "fairness": "flow control",
    "figures?": "metrics, usage",
    "findings?|flaws?": "field error",
    "hears?|heard|hearing": "receive, informer",
    "judge[sd]?|judging|judgements?": "evaluate, validate",
    "leash(es|ed)?": "fencing",
    "news": "event, update",
    "outfit": "device allocation",
    "pictures?": "state, cache",
    "proofs?": "credentials",
    "pursuit": "retry policy",
    "refusals?": "error, rejection",
    "rehears(al|e)": "simulation",
    "relief": "reclaim",
    "roster": "members",
    "sightings?": "observation, watch",
    "situations?": "request context",
    "solitude": "null transport",
    "standings?": "state, status",
    "tells?|telling|teller|told": "send, report, notify",
    "unbuilt": "unsupported",
    "upkeep": "maintenance, compaction, controller",
    "verdicts?": "result",
    "wish(es|ed)?": "desired state",
}
"""Patterns of words that no path or identifier may contain, each with what to write instead."""

PUBLIC_API = {
    "api/client/caller.py": {"heard", "refusal"},
    "api/codec/decode_errors.py": {"refusal"},
}
"""Names in the public Python API, which keep their spelling."""

_RETIRED = re.compile(f"(?<![a-z])({'|'.join(RETIRED)})(?![a-z])")
_RETIRED_IN_PROSE = re.compile(
    r"\b(customs|leash|upkeep|unbuilt|rehearsal|in the box)\b", re.IGNORECASE
)


def advice(name: str) -> str:
    """Return what to write instead of the retired word in a name, or "" if it has none."""
    words = re.sub(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", name).lower()
    match = _RETIRED.search(words)
    return next(new for old, new in RETIRED.items() if re.fullmatch(old, match[1])) if match else ""


def _defined_names(source: Source) -> Iterator[str]:
    """Yield the names that a file defines. The fields of protobuf messages are not among them."""
    yield str(source.path)
    for node in ast.walk(source.tree):
        match node:
            case ast.FunctionDef(name) | ast.AsyncFunctionDef(name) | ast.ClassDef(name):
                yield name
            case ast.arg(name) | ast.Name(name, ast.Store()):
                yield name
            case ast.Attribute(ast.Name("self"), name, ast.Store()):
                yield name


@pytest.mark.parametrize(
    ("name", "instead"),
    [
        ("node/leash/keeper.py", "fencing"),
        ("HPAVerdict", "result"),
        ("_told_at", "send, report, notify"),
        ("heartbeat", ""),
        ("certificate_authority", ""),
        ("configure", ""),
    ],
)
def test_retired_words_are_recognized(name: str, instead: str) -> None:
    assert advice(name) == instead


def test_names_contain_no_retired_word() -> None:
    offenders = {
        f"{source.path}: {name} (write: {advice(name)})"
        for source in product()
        for name in set(_defined_names(source)) - PUBLIC_API.get(str(source.path), set())
        if advice(name)
    }
    offenders |= {
        f"{s.path} (write: {advice(str(s.path))})" for s in everything() if advice(str(s.path))
    }
    assert not offenders, "use the word that Kubernetes uses:\n" + "\n".join(sorted(offenders))


def test_docstrings_contain_no_retired_word() -> None:
    offenders = [
        f"{source.path}:{node.lineno}: {match[0]}"
        for source in product()
        for node in ast.walk(source.tree)
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
        # Text in backticks may quote a name on the disk or the wire, and those never change.
        if (match := _RETIRED_IN_PROSE.search(re.sub("`[^`]*`", "", str(node.value.value))))
    ]
    assert not offenders, "use the word that Kubernetes uses:\n" + "\n".join(offenders)


def test_public_class_names_are_unique() -> None:
    files = defaultdict(list)
    for source in product():
        for node in source.tree.body:
            if isinstance(node, ast.ClassDef) and not node.name.startswith("_"):
                files[node.name].append(str(source.path))
    repeated = {name: paths for name, paths in files.items() if len(paths) > 1}
    assert not repeated, f"qualify the name, as in SchedulerSnapshot or RaftStatus: {repeated}"


@pytest.mark.parametrize(
    "word",
    [
        "crd",
        "eviction",
        "fencing",
        "flowcontrol",
        "hpa",
        "informer",
        "provisioner",
        "rbac",
        "workqueue",
    ],
)
def test_the_usual_search_terms_find_a_module(word: str) -> None:
    assert any(word in str(source.path) for source in product())
