"""A variable arrives with the value that its author meant, or its file is refused."""

import json

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose import env_files
from tests.applications.compose import compiling, corpus

VALUES = {"A": "Winter!2027", "B": "it's `$HOME`\n", "C": "a\\b\\", "D": "007", "E": "$$ #"}


def convert(directory, text):
    (directory / "app.env").write_text(text)
    (directory / "compose.yaml").write_text("services: {web: {image: a, env_file: app.env}}")
    compiling.project(directory)
    return corpus.load(directory)


@pytest.mark.parametrize(
    "value",
    [
        pytest.param(r'"hidden\!2027"', id="Dokku's exclamation mark"),
        pytest.param(r'''"hidden's \`"''', id="Heroku's backtick"),
        pytest.param(r"'hidden\\b'", id="Heroku's backslash"),
        "hidden$word",
        '"hidden${word}"',
        '"hidden"word',
    ],
)
def test_a_doubtful_value_is_refused_unless_it_is_in_use(value):
    text = f"A={value}\nGOOD=1\nB={value}\n"
    with pytest.raises(ApiError, match=r"(?s)value of A .*value of B ") as error:
        env_files.parse(text, {}, {}, print)
    assert "hidden" not in error.value.message and "word" not in error.value.message
    stored = {name: value.encode() for name in "AB"}
    assert env_files.parse(text, {}, stored, print) == stored | {"GOOD": b"1"}


@pytest.mark.parametrize(
    ("text", "value"),
    [
        (r'A="a\\!\$b\"\n"', b'a\\!$b"\n'),
        (r"A='a\!$b\d' # note", b"a\\!$b\\d"),
        ("A=pa$word\nA=${SET}${UNSET:-}", b"1"),
    ],
)
def test_a_value_with_one_reading_is_accepted(text, value):
    assert env_files.parse(text, {"SET": "1"}, {}, print) == {"A": value}


def test_an_export_as_json_keeps_every_value(tmp_path):
    text = json.dumps(VALUES, indent=2)
    assert env_files.parse(text, {}, {}, print) == {k: v.encode() for k, v in VALUES.items()}
    assert convert(tmp_path, text).services["web"]["environment"] == VALUES


@pytest.mark.parametrize("text", ['{"A": "hidden', '{"A": ["hidden"]}', '{"A B": "hidden"}'])
def test_wrong_json_is_not_quoted(text):
    with pytest.raises(ApiError) as error:
        env_files.parse(text, {}, {}, print)
    assert "hidden" not in error.value.message


def test_a_project_refuses_only_the_escapes_of_an_export(tmp_path):
    with pytest.raises(ApiError, match=r"app\.env: the value of A has a backslash before"):
        convert(tmp_path, r'A="Winter\!2027"')
    read = convert(tmp_path, "A='a\\\\b'\nB=pa$word").services["web"]["environment"]
    assert read == {"A": "a\\\\b", "B": "pa"}
