"""Test the YAML and JSON parsers, their limits and error messages, and the YAML printer."""

from __future__ import annotations

import json
import time
import tracemalloc
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from holdfast.api import codec
from holdfast.api.codec import documents
from holdfast.api.errors import ApiError, Reason
from holdfast.api.values import yaml_scalars
from tests.support.texts import texts


def load_one(text: str | bytes) -> Any:
    (document,) = codec.load_yaml(text)
    return document.tree


def load_error(text: str | bytes) -> str:
    with pytest.raises(ApiError) as excinfo:
        codec.load_yaml(text)
    assert excinfo.value.reason is Reason.BAD_REQUEST
    return excinfo.value.message


def test_documents_and_their_lines() -> None:
    text = "# first\na: 1\n---\n\n---\n# second\nb: [2]\n...\n---\n- c\n"
    documents = codec.load_yaml(text)
    assert [(document.tree, document.line) for document in documents] == [
        ({"a": 1}, 2), ({"b": [2]}, 7), (["c"], 10),
    ]  # fmt: skip


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_windows_encodings_and_line_endings(encoding: str) -> None:
    assert load_one("a: é\r\nb: 2\r\n".encode(encoding)) == {"a": "é", "b": 2}
    assert load_error("a: é\r\nb: [".encode(encoding)).startswith("line 3: ")


def test_big_endian_byte_order_mark() -> None:
    assert load_one("\ufeffa: é".encode("utf-16-be")) == {"a": "é"}


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32"])
def test_other_unicode_encodings_are_named(encoding: str) -> None:
    assert "UTF-32, or UTF-16 without a byte-order mark" in load_error("a: b".encode(encoding))


def test_byte_order_mark_may_precede_each_document() -> None:
    joined = b"\xef\xbb\xbfa: 1\n---\n\xef\xbb\xbfb: 2\n\xef\xbb\xbf---\nc: \xef\xbb\xbf3\n"
    trees = [document.tree for document in codec.load_yaml(joined)]
    assert trees == [{"a": 1}, {"b": 2}, {"c": "\ufeff3"}]


def test_plain_numeric_keys_keep_their_spelling() -> None:
    assert load_one("404: a\n-1: b\n3.11: c\n0: d") == {
        "404": "a",
        "-1": "b",
        "3.11": "c",
        "0": "d",
    }
    assert "already set in map" in load_error("404: a\n'404': b")
    for text, description in (("010: x", "the number 8"), ("yes: x", "the boolean true")):
        assert description in load_error(text)


def test_empty_input_has_no_documents() -> None:
    assert codec.load_yaml("") == codec.load_yaml("---\n---\n# only words\n") == []


SCALARS: list[tuple[str, Any]] = [
    ("yes", True), ("No", False), ("ON", True), ("off", False), ("y", True), ("N", False),
    ("true", True), ("False", False), ("yEs", "yEs"),
    ("~", None), ("null", None), ("", None), ("NULL", None),
    ("12", 12), ("-3", -3), ("+4", 4), ("0x1F", 31), ("017", 15), ("0o17", 15), ("0b11", 3),
    ("1_000", 1000), ("08", 8), ("18446744073709551615", 2**64 - 1),
    ("1.5", 1.5), ("1.0", 1), (".5", 0.5), ("1e3", 1000), ("-2.5e-1", -0.25), ("1.", 1),
    ("22:22", "22:22"), ("8080:59", "8080:59"), ("2001-12-14", "2001-12-14"),
    ("2001-12-14T21:59:43Z", "2001-12-14T21:59:43Z"), ("1.2.3", "1.2.3"), ("0x", "0x"),
    ("'1'", "1"), ('"yes"', "yes"), ("!!str 5", "5"), ("!!int 5", 5), ("=", "="), ("! 5", "5"),
    ("1__", 1), ("-", "-"), (".", "."), ("e5", "e5"),
]  # fmt: skip


@pytest.mark.parametrize(("text", "value"), SCALARS)
def test_scalars_as_kubernetes_reads_them(text: str, value: Any) -> None:
    if text == "-":
        assert yaml_scalars.resolve(text) == value
        return
    parsed = load_one(f"a: {text}")["a"]
    assert parsed == value and type(parsed) is type(value)


INVALID: list[tuple[str | bytes, int, str]] = [
    ("a: [1,\nb: }", 2, "did not find expected node content"),
    ('a: "x', 1, "unexpected end of stream"),
    ("a: b: c", 1, "mapping values are not allowed"),
    ("a: 1\nb: \x07", 2, "control characters"),
    (b"a: 1\nb: \xff", 2, "not UTF-8"),
    ("a: \ud800", 1, "surrogate"),
    ("a: 1\nb: 2\na: 3", 3, 'key "a" already set in map'),
    ("a: {b: 1, b: 2}", 1, 'key "b" already set in map'),
    ("1.10: x", 1, "a key must be a string, this is the number 1.1: quote it"),
    ("yes: x", 1, "a key must be a string, this is the boolean true"),
    ("? [a]\n: b", 1, "a key must be a string, this is an object or array"),
    ("~: x", 1, "a key must be a string, this is null"),
    ("a: .inf", 1, "not a number in JSON"),
    ("a: .nan", 1, "not a number in JSON"),
    ("a: " + "9" * 5000, 1, "not a number in JSON"),
    ("z: 1\na: *b", 2, "*b has no anchor"),
    ("a: &a [*a]", 1, "*a has no anchor"),
    ("a: 1\nb: !!binary aGk=", 2, "tag"),
    ("a: !!python/object:os.system x", 1, "tag"),
    ("a: !x {b: 1}", 1, "tag"),
    ("a: !!int x", 1, "tag"),
    ("a:\n\tb: 1", 2, "YAML does not allow tabs"),
    ("a:\u00a01\nb: 2", 1, "this is a no-break space"),
    ("a: {<<: [1]}", 1, "merges objects"),
    ("[" * 100_000, 1, "nested deeper than 100"),
    ("a: " * 101 + "b", 1, "mapping values"),
    ('{"a":1,\n"a":2}', 1, 'the key "a" is given twice'),
    ('{"a":' * 200 + "1" + "}" * 200, 1, "nested deeper than 100"),
    ('{"a":' * 50_000 + "1" + "}" * 50_000, 1, "nested deeper than 100"),
]


@pytest.mark.parametrize(("text", "line", "why"), INVALID, ids=lambda x: str(x)[:30])
def test_invalid_documents_are_rejected_with_a_line_number(
    text: str | bytes, line: int, why: str
) -> None:
    start = time.process_time()
    message = load_error(text)
    assert message.startswith(f"line {line}: ") and why in message
    assert time.process_time() - start < 1


def test_aliases_are_copies_and_merge() -> None:
    tree = load_one("base: &b {x: 1, z: [2]}\nother: *b\nmerged: {<<: *b, x: 3}\n"
               "two: {<<: [{p: 1}, {p: 2, q: 2}]}")  # fmt: skip
    assert tree["other"] == tree["base"] and tree["other"] is not tree["base"]
    assert tree["merged"] == {"x": 3, "z": [2]}
    assert tree["two"] == {"p": 1, "q": 2}


def test_alias_bomb_is_rejected() -> None:
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{i}: &a{i} [{', '.join([f'*a{i - 1}'] * 9)}]" for i in range(1, 12)]
    start = time.process_time()
    assert "aliases expand to more than 100000 values" in load_error("\n".join(lines))
    assert time.process_time() - start < 1


def test_oversized_input_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(documents, "TEXT_MAX_BYTES", 10)
    assert "the input is larger than" in load_error("a: 12345678")


def test_json_is_read_as_json() -> None:
    assert codec.load_yaml('{"a":\t[1, 2.5, null]}\n{"b": "\\u00e9"}\n') == [
        codec.Document({"a": [1, 2.5, None]}, 1),
        codec.Document({"b": "é"}, 2),
    ]
    assert load_one("{a: b}") == {"a": "b"}
    assert load_one("[1, 2]") == [1, 2]
    assert load_one(b"\xef\xbb\xbfa: 1") == {"a": 1}


@pytest.mark.parametrize(
    ("data", "why"),
    [
        (b'{"a": }', "line 1: not JSON: Expecting value at column 7"),
        (b'{"a": 1}\n{', "line 2: not JSON: Extra data"),
        (b"", "not JSON"),
        (b"\xff", "not UTF-8"),
        (b'{"a": 1, "a": 2}', "is given twice"),
        (b'{"a":1,"a":1}', "is given twice"),
        (b"[1e999]", "not a number in JSON"),
        (b"[" * 101 + b"]" * 101, "nested deeper"),
        (b"[" * 100_000, "nested deeper"),
        (b" " * (documents.JSON_MAX_BYTES + 1), "may have at most"),
    ],
)
def test_invalid_json_bodies_are_rejected(data: bytes, why: str) -> None:
    with pytest.raises(ApiError, match=why) as excinfo:
        codec.load_json(data)
    assert excinfo.value.reason is Reason.BAD_REQUEST


def test_json_body_is_parsed_as_one_value() -> None:
    assert codec.load_json(b' [{"op": "test"}] ') == [{"op": "test"}]


@pytest.mark.parametrize(
    "text", ["[1180591620717411303424]", "[-0]", "[1.0,1e2]", "null", '["é"]\n']
)
def test_compact_json_is_parsed_as_the_standard_library_does(text: str) -> None:
    assert repr(codec.load_json(text.encode())) == repr(json.loads(text))


def test_duplicate_keys_are_detected_in_linear_time() -> None:
    """Duplicate detection must be linear: a quadratic algorithm would take minutes here."""
    keys = [f"{number:x}" for number in range(80_000)]
    duplicates: list[str] = []
    codec.load_json("{" + ",".join(f'"{key}":0' for key in keys * 2) + "}", duplicates)
    assert duplicates == keys


def test_yaml_is_printed_as_kubernetes_does() -> None:
    tree = {
        "apiVersion": "v1", "data": {"script": "#!/bin/sh\necho hi\n", "on": "yes", "port": "80"},
        "list": [{"name": "a", "args": ["-x", "y: z"]}], "empty": {}, "none": None, "no": [],
        "time": "2026-01-01T00:00:00Z", "text": "", "count": 3, "flag": True,
    }  # fmt: skip
    assert codec.dump_yaml(tree) == (
        'apiVersion: v1\ndata:\n  script: |\n    #!/bin/sh\n    echo hi\n  "on": "yes"\n'
        "  port: \"80\"\nlist:\n- name: a\n  args:\n  - -x\n  - 'y: z'\nempty: {}\nnone: null\n"
        '"no": []\ntime: "2026-01-01T00:00:00Z"\ntext: ""\ncount: 3\nflag: true\n'
    )


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | texts(20)
    | st.sampled_from([text for text, _ in SCALARS if "!" not in text]),
    lambda inner: st.lists(inner, max_size=4) | st.dictionaries(texts(8), inner),
    max_leaves=12,
)  # fmt: skip


@settings(max_examples=20)
@given(st.dictionaries(texts(8), JSON, min_size=1, max_size=4))
def test_printed_yaml_round_trips(tree: dict[str, Any]) -> None:
    assert load_one(codec.dump_yaml(tree)) == tree
    assert load_one(json.dumps(tree)) == tree


def test_shared_list_is_printed_without_aliases() -> None:
    shared = ["x"]
    assert codec.dump_yaml({"a": shared, "b": shared}) == "a:\n- x\nb:\n- x\n"


MIB = 1 << 20
ITEM = {"metadata": {"name": "a"}, "data": "x" * MIB}


@pytest.mark.parametrize(
    "text",
    [
        "a: &a " + "x" * 500_000 + "\nb: [" + "*a, " * 10 + "]",
        "a: &a {k: " + "x" * 500_000 + "}\nb: [" + "{<<: *a}, " * 10 + "]",
        "a: &a " + "\u20ac" * 200_000 + "\nb: [" + "{*a : 1}, " * 10 + "]",
    ],
    ids=["values", "merges", "keys"],
)
def test_aliases_are_bounded_in_bytes(text: str) -> None:
    assert load_error(text) == "line 2: aliases expand the object to more than 3 MiB"


def test_aliases_are_bounded_across_documents_and_items() -> None:
    document = "a: &a " + "x" * 10_000 + "\nb: [" + "*a, " * 200 + "]\n---\n"
    assert codec.load_yaml(document)
    assert "many times its size" in load_error(document * 10)
    items = "a: &a " + "x" * MIB + "\nitems:\n" + "- {metadata: *a}\n" * 100
    assert "many times its size" in load_error(items)


@pytest.mark.parametrize(
    ("start", "piece", "end"),
    [
        ("a: ", "x" * 100, ""),
        ("a:\n", "- " + "x" * 97 + "\n", ""),
        ("items:\n", "- a: " + "x" * 94 + "\n", ""),
        ('{"a": "', "x" * 100, '"}'),
        ('{"a": [', '"' + "x" * 97 + '",', "1]}"),
    ],
)
def test_a_huge_object_is_refused_before_it_is_built(start: str, piece: str, end: str) -> None:
    text = start + piece * 600_000 + end
    tracemalloc.start()
    try:
        assert "the object is too large" in load_error(text)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak_bytes < 1.2 * len(text)


@pytest.mark.parametrize("dump", [json.dumps, codec.dump_yaml])
def test_size_limit_applies_to_each_list_item_and_document(dump: Any) -> None:
    tree = {"items": [dict(ITEM) for _ in range(4)], "kind": "List"}
    assert load_one(dump(tree)) == tree
    separator = "\n" if dump is json.dumps else "---\n"
    assert len(codec.load_yaml(separator.join([dump(ITEM)] * 4))) == 4
