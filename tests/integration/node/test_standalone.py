"""Test that a node without a cluster runs its static pods and stops them on host shutdown."""

from __future__ import annotations

import json
import os
import sys

import pytest

from tests.integration.node.harness import container, pod
from tests.machines.light.containers import container_host
from tests.machines.light.programs import Program
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

WAIT_S = 120.0


def test_static_pods_need_no_control_node_and_end_with_their_machine() -> None:
    with container_host() as host:
        folder, output_dir = host.directory / "manifests", host.directory / "told"
        for path in (folder, output_dir, host.directory / "bin"):
            path.mkdir()
        systemctl = host.directory / "bin" / "systemctl"  # Reports that the host is shutting down.
        systemctl.write_text("#!/bin/sh\necho stopping\nexit 1\n")
        systemctl.chmod(0o755)

        def write_manifest(version: str) -> None:
            trap = f"trap 'sleep 1; echo {version} ended >>/told/all; exit 0' TERM"
            script = f"{trap}; echo {version} began >>/told/all; while :; do sleep 1 & wait; done"
            main = container(script=script, volumeMounts=[{"name": "v", "mountPath": "/told"}])
            volume = {"name": "v", "hostPath": {"path": str(output_dir)}}
            manifest = pod("web", main, hostNetwork=True, volumes=[volume])
            manifest["spec"]["terminationGracePeriodSeconds"] = 20
            (folder / "web.json").write_text(json.dumps(manifest))

        def lines() -> list[str]:
            return (
                (output_dir / "all").read_text().splitlines()
                if (output_dir / "all").exists()
                else []
            )

        write_manifest("one")
        (folder / "broken.yaml").write_text("kind: [")
        argv = [
            *(sys.executable, "-m", "holdfast.node", "--name", "node-1", "--cni-dir", "none"),
            *("--dir", str(host.directory / "node"), "--pod-manifest-path", str(folder)),
            *("--containerd", str(host.containerd.socket), "--cgroup-root", host.cgroup_root),
        ]
        agent = Program(host.home, argv, host.directory / "agent.log")
        agent.start({**os.environ, "PATH": f"{systemctl.parent}:{os.environ['PATH']}"})
        try:
            until(lambda: lines() == ["one began"], "the pod of the file runs", WAIT_S)
            assert "broken.yaml: " in agent.log
            write_manifest("two")
            wanted = ["one began", "one ended", "two began"]
            until(lambda: lines() == wanted, "the new pod starts after the old one ends", WAIT_S)
            agent.stop()
            assert lines() == [*wanted, "two ended"], agent.log
        finally:
            agent.kill()
