"""Test the bandwidth annotations of pods, from their validation to the CNI configuration."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from holdfast.api.core.v1 import core_pb2 as core
from holdfast.api.errors import ApiError
from holdfast.api.objects.pods.bandwidth import ANNOTATIONS, valid_limits
from holdfast.node.agent import cni
from holdfast.runtime.runtime_config import RuntimeConfig
from tests.support import objects, world

INGRESS, EGRESS = ANNOTATIONS


@pytest.mark.parametrize("text", ["fast", "", "999", "2P", "-1M", "10Mbit"])
async def test_invalid_rate_is_rejected(text: str) -> None:
    cluster, pod = await world.World().boot(), objects.pod("web")
    pod["metadata"]["annotations"] = {INGRESS: "10M", EGRESS: text}
    with pytest.raises(ApiError, match=r"egress-bandwidth\].*from 1k to 1P"):
        await cluster.create("pods", pod)


def test_warning_says_why_a_limit_is_not_applied(tmp_path: Path) -> None:
    pod, config = core.Pod(), RuntimeConfig(plugins=(tmp_path,))
    pod.metadata.annotations[INGRESS] = "1Mi"
    assert f'"bandwidth" is missing in {tmp_path}' in cni.bandwidth_warning(pod, config)
    (tmp_path / "bandwidth").touch()
    assert cni.bandwidth_warning(pod, config) == ""
    pod.metadata.annotations[EGRESS] = "fast"
    assert cni.bandwidth_warning(pod, config).startswith(f"{EGRESS} is ignored")
    assert valid_limits(pod) == {INGRESS: "1048576"}
    pod.spec.hostNetwork = True
    assert "host's network" in cni.bandwidth_warning(pod, config)


def test_plugin_is_configured_only_while_it_is_installed(tmp_path: Path) -> None:
    configurator = cni.CniConfigurator(cni.PodNetwork(None, "br0", tmp_path))
    configurator.set_conf_dir(tmp_path)
    configurator.set_pod_cidr("10.244.3.0/24")

    def last_plugin() -> str:
        configurator.detect_optional_plugins(RuntimeConfig(plugins=(tmp_path,)))
        return str(json.loads((tmp_path / cni.FILE_NAME).read_text())["plugins"][-1]["type"])

    assert last_plugin() == "portmap"
    (tmp_path / "bandwidth").touch()
    assert last_plugin() == "bandwidth"
    (tmp_path / "bandwidth").unlink()
    assert last_plugin() == "portmap"
