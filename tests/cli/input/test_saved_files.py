"""Test small input files as editors on other systems save them."""

import tomllib

import pytest

from holdfast.api.tls import tokens
from holdfast.cli.input import data_sources
from holdfast.runtime.images import registries

MIRRORS = "docker.io: {mirrors: ['https://mirror.test']}\nmirror.test: {login_file: login}\n"


@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_files_read_alike(tmp_path, encoding, line_end):
    def saved(name, text):
        (tmp_path / name).write_text(text, encoding, newline=line_end)
        return tmp_path / name

    assert data_sources.parse_env_file(saved("env", "# note\nA=1\nB=2\n")) == {"A": b"1", "B": b"2"}
    assert tokens.from_file(saved("token", "abc\n").read_bytes()) == "abc"
    saved("login", "a:b\n")
    registries.write(registries.load(saved("registries", MIRRORS)), tmp_path)
    hosts = tmp_path / "docker.io/hosts.toml"
    assert hosts.stat().st_mode & 0o777 == 0o600
    mirror = tomllib.loads(hosts.read_text())["host"]["https://mirror.test"]
    assert mirror["header"] == {"authorization": "Basic YTpi"}
    with pytest.raises(ValueError, match=r"line 3.*docker\.io"):
        registries.load(saved("registries", MIRRORS + "docker.io: {}\n"))
