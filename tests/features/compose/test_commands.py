"""No part of a command in one of Holdfast's own fields is skipped."""

import shlex
import subprocess

import pytest

from holdfast.api.errors import ApiError
from holdfast.api.features.compose import conversion, loader, names
from holdfast.api.features.compose.context import ConvertOptions
from holdfast.api.features.releases import objects
from tests.features.releases.applications import OneFile


def convert(service):
    files = OneFile({"base": {"image": "web"} | service, "web": {"extends": "base"}})
    project = loader.load(loader.LoadOptions("/shop", {}, ["compose.yaml"]), files, print)
    return conversion.convert(project, ["web"], ConvertOptions("shop"), files)


def release_command(text):
    deployment = convert({"x-holdfast": {"release": text}}).objects["Deployment", "web"]
    return shlex.split(objects.annotations_of(deployment)[names.RELEASE_COMMAND_ANNOTATION])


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
def test_a_release_command_runs_whole(text, code, output):
    result = subprocess.run(release_command(text), capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (code, output)


@pytest.mark.parametrize("text", ["migrate --all\n", "sh -c 'a && b\nc'", ["a", "&&", "b"]])
def test_a_single_release_command_needs_no_shell(text):
    assert release_command(text) == (text if isinstance(text, list) else shlex.split(text))


@pytest.mark.parametrize("key", ["command", "entrypoint"])
def test_only_a_service_that_docker_runs_too_is_cut_short(key):
    with pytest.raises(ApiError, match=rf"services\.web\.{key}: .* sh -c"):
        convert({key: "dump && upload", "x-holdfast": {"schedule": "@daily"}})
    (warning,) = convert({key: "dump && upload"}).warnings
    assert warning.startswith(f"services.web.{key}: it ends at")
