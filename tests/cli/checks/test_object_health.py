"""Test against a real control node that `check` and `why -o json` report the rules' results."""

from __future__ import annotations

import asyncio
import json
import sys
from contextlib import AsyncExitStack
from pathlib import Path
from typing import Any

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.core.v1 import core_pb2 as core
from holdfast.control.config import ControlConfig
from holdfast.control.main import ControlNode
from tests.support.ports import free_port


async def run(directory: Path, *arguments: str) -> Any:
    """Run a command, and return its JSON output."""
    flags = ("--kubeconfig", str(directory / "config"), "-o", "json")
    process = await asyncio.create_subprocess_exec(
        Path(sys.executable).with_name("holdfast"),
        *arguments,
        *flags,
        stdout=asyncio.subprocess.PIPE,
    )
    return json.loads((await process.communicate())[0])


@pytest.mark.timeout(300)
async def test_a_node_without_an_agent_and_a_failed_pod(tmp_path: Path) -> None:
    config = ControlConfig(tmp_path / "control", port=free_port(), kubeconfig=tmp_path / "config")
    async with AsyncExitStack() as stack:
        await ControlNode(config, stack).start()
        async with Client.connect(kubeconfig.load((tmp_path / "config",))) as client:
            await client.create("nodes", core.Node(metadata={"name": "edge"}))
            pod = core.Pod(metadata={"name": "once", "namespace": "default"})
            pod.spec.containers.add(name="main", image="app")
            pod.spec.schedulerName = "none"
            await client.create("pods", pod)
            failed = b'{"status": {"phase": "Failed"}}'
            await client.patch("pods", "once", "default", "merge", failed, subresource="status")
        checks = (await run(tmp_path, "check", "--data-dir", str(tmp_path / "none")))["checks"]
        (trouble,) = (await run(tmp_path, "why", "pod/once"))["troubles"]
    results = {check["check"]: f"{check['result']}: {check['found']}" for check in checks}
    assert results["nodes"].startswith("failure: edge is not Ready: ")
    assert results["objects"] == "warning: pod/once -n default: it failed"
    assert (results["restores"], results["standby"]) == ("ok: none pending", "ok: none")
    assert [(item["reason"], item["state"]) for item in trouble["problems"]] == [
        ("PodFailed", "Failed")
    ]
