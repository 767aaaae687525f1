"""Test the configuration, command line and timeouts of the containerd that Holdfast manages."""

from __future__ import annotations

import tomllib
from pathlib import Path

import pytest

from holdfast.runtime import containerd
from holdfast.runtime.containerd import ContainerdFeatures


def test_configuration():
    layout = containerd.default_layout(Path("/d"))
    text = containerd.render_config(
        layout, ContainerdFeatures("native", restrict_oom_score_adj=True)
    )
    tree = tomllib.loads(text)
    assert tree["root"] == "/d/root"
    assert tree["grpc"]["address"] == "/d/containerd.sock"
    cri = tree["plugins"]["io.containerd.grpc.v1.cri"]
    assert cri["sandbox_image"] == "localhost/holdfast-pause:1"
    assert cri["restrict_oom_score_adj"] is True
    assert cri["netns_mounts_under_state_dir"] is True
    assert cri["containerd"]["snapshotter"] == "native"
    assert cri["containerd"]["runtimes"]["runc"]["options"]["Root"] == "/d/state/runc"


def test_too_long_socket_path_is_rejected():
    layout = containerd.default_layout(Path("/" + "x" * 120))
    with pytest.raises(ValueError, match="shorter data directory"):
        containerd.render_config(layout, ContainerdFeatures())


def test_command_line_in_a_network_namespace():
    argv = containerd.command(Path("/c.toml"), Path("/run/netns/a"))
    assert argv == ["nsenter", "--net=/run/netns/a", "--", "containerd", "--config", "/c.toml"]


async def test_waiting_for_containerd_times_out(tmp_path):
    with pytest.raises(TimeoutError, match="is not ready"):
        await containerd.wait_ready(tmp_path / "s", 0.2)


async def test_import_timeout_gives_a_one_line_error(tmp_path, monkeypatch):
    ctr = tmp_path / "ctr"
    ctr.write_text("#!/bin/sh\nexec sleep 60\n")
    ctr.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setattr(containerd.ctr, "IMPORT_TIMEOUT_S", 0.1)
    with pytest.raises(RuntimeError, match=r"^app\.tar was not imported within 0\.1 s$"):
        await containerd.import_image(tmp_path / "socket", tmp_path / "app.tar")
