"""No part of a command in one of Holdfast's own fields is skipped."""

import shlex
import subprocess

import pytest

from holdfast.api.errors import ApiError
from holdfast.applications.compose.description import DescribeOptions
from holdfast.applications.model import descriptions
from tests.applications.compose import compiling


def convert(directory, service):
    services = {"base": service | {"profiles": ["none"]}, "web": {"extends": "base"}}
    return compiling.project(compiling.write(directory, services), DescribeOptions(["web"]))


def release_command(directory, text):
    description = convert(directory, {"x-holdfast": {"release": text}}).description
    return descriptions.commands_of(description, "web")[-1]


@pytest.mark.parametrize(
    ("text", "code", "output"),
    [
        ("echo a && echo b", 0, "a\nb\n"),
        ("echo a; echo b", 0, "a\nb\n"),
        ("echo a\necho b\n", 0, "a\nb\n"),
        ("echo a \\\n  b", 0, "a b\n"),
        ("echo a | tr a b", 0, "b\n"),
        ("false && echo b", 1, ""),
        ("false; echo b", 1, ""),
    ],
)
def test_a_release_command_runs_whole(tmp_path, text, code, output):
    result = subprocess.run(
        release_command(tmp_path, text), capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stdout) == (code, output)


@pytest.mark.parametrize("text", ["migrate --all\n", "sh -c 'a && b\nc'", ["a", "&&", "b"]])
def test_a_single_release_command_needs_no_shell(tmp_path, text):
    assert release_command(tmp_path, text) == (
        text if isinstance(text, list) else shlex.split(text)
    )


@pytest.mark.parametrize("key", ["command", "entrypoint"])
def test_a_command_that_would_be_cut_short_is_refused(tmp_path, key):
    with pytest.raises(ApiError, match=rf"services\.web\.{key}: .* sh -c"):
        convert(tmp_path, {key: "dump && upload"})
    assert not convert(tmp_path, {key: "dump 2>&1"}).warnings
