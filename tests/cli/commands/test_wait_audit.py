"""Test that a Wait call that returns an object is audited as a read of it."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.rpc.v1 import resources_pb2 as wire
from tests.support.hollow_cluster import hollow_cluster
from tests.support.waiting import until

POLICY = """apiVersion: audit.k8s.io/v1
kind: Policy
rules: [{level: Metadata, verbs: [get], resources: [{group: "", resources: [secrets]}]}]
"""


@pytest.mark.timeout(180)
def test_reading_a_secret_by_waiting_for_it_is_audited(tmp_path_factory) -> None:
    directory: Path = tmp_path_factory.mktemp("audit")
    (policy := directory / "policy.yaml").write_text(POLICY)
    log = directory / "audit.log"
    flags = ("--audit-policy-file", str(policy), "--audit-log-path", str(log))
    with hollow_cluster(directory, *flags) as instance:
        instance.run("create", "secret", "generic", "key", "--from-literal=a=b", "-n", "default")
        target = wire.WaitTarget(resource="secrets", namespace="default", name="key")

        async def wait() -> wire.WaitReply:
            async with Client.connect(kubeconfig.load((instance.kubeconfig,), None)) as client:
                return await client.wait(wire.WaitRequest(targets=[target], return_objects=True))

        def entries() -> list[dict]:
            lines = log.read_text().split("\n")[:-1]
            return [json.loads(line) for line in lines if "Resources/Wait" in line]

        assert asyncio.run(wait()).results[0].object
        until(entries, "the read is audited")
        assert entries()[0]["objectRef"]["name"] == "key"
