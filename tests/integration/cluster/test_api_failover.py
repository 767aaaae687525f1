"""Test that clients with a single API address keep working when a control node stops responding.

`lab` is the test cluster, and `lab.holdfast(...)` runs the CLI against it.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import yaml

from tests.machines.bridges import Bridge
from tests.machines.claims import claim
from tests.machines.light.programs import Program
from tests.machines.namespaces import Namespace
from tests.support.cluster import HOLDFAST, Cluster, started_cluster
from tests.support.control_nodes import pid_of
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

FLOATING = "10.201.0.100"
ADDRESSES = ("10.201.0.11", "10.201.0.12", "10.201.0.13")


def is_ready(cluster: Cluster, *flags: str) -> bool:
    """Return whether the kubeconfig's server is ready, with a certificate valid for its address.

    If `flags` are given, curl gets them instead of that server's URL.
    """
    tree = yaml.safe_load((cluster.data_dir / "admin.kubeconfig").read_text())
    url = tree["clusters"][0]["cluster"]["server"] + "/readyz"
    ca = str(cluster.data_dir / "control/authority/ca.pem")
    result = cluster.attempt(
        "curl", "-sf", "--noproxy", "*", "-m", "5", "--cacert", ca, *flags or [url]
    )
    return result.stdout == "ok"


def endpoints(cluster: Cluster) -> set[str]:
    """Return the "host:port" endpoints of the Service "kubernetes", or none without a leader."""
    selector = "kubernetes.io/service-name=kubernetes"
    result = cluster.attempt(HOLDFAST, "get", "endpointslices", "-l", selector, "-o", "json")
    return {
        f"{endpoint['addresses'][0]}:{item['ports'][0]['port']}"
        for item in json.loads(result.stdout or "{}").get("items", ())
        for endpoint in item["endpoints"]
    }


def test_kubeconfig_from_up_works_after_losing_the_first_control_node() -> None:
    with started_cluster("--control", "3", "--runtime", "hollow", "--nodes", "1") as lab:
        until(lambda: is_ready(lab), "the kubeconfig's server answers at first")
        first = pid_of(lab, "control-1")
        os.kill(first, signal.SIGSTOP)
        try:
            until(lambda: is_ready(lab), "the kubeconfig's server answers")
            others = {"127.0.0.1:6453", "127.0.0.1:6463"}
            until(lambda: endpoints(lab) == others, "the Service drops the frozen control node")
        finally:
            os.kill(first, signal.SIGCONT)
        until(lambda: len(endpoints(lab)) == 3, "the Service lists the resumed control node")


@contextlib.contextmanager
def three_machines() -> Iterator[tuple[Cluster, list[Program]]]:
    """Start three control nodes and a client machine on one network link."""
    with claim() as directory, contextlib.ExitStack() as stack:
        client_namespace = Namespace(directory.name, "client")
        client_namespace.make()
        bridge = Bridge(client_namespace, "lan")
        bridge.make("10.201.0.1/24")
        lab, programs = Cluster(client_namespace, directory), []
        for number, address in enumerate(ADDRESSES, 1):
            machine = Namespace(directory.name, f"m{number}")
            machine.make()
            bridge.plug(machine, f"{address}/24")
            argv = [sys.executable, "-m", "holdfast.control", *_flags(lab, number, address)]
            programs.append(Program(machine, argv, directory / f"{number}.log", announces=True))
            programs[-1].start()
            stack.callback(programs[-1].kill)
            programs[-1].wait_ready()
        lab.holdfast("member", "wait")
        yield lab, programs


def _flags(cluster: Cluster, number: int, address: str) -> list[str]:
    data: Path = cluster.data_dir / ("control" if number == 1 else f"control-{number}")
    flags = [f"--data-dir={data}", f"--name=control-{number}", f"--listen={address}"]
    flags += [f"--floating-address={FLOATING}", "--tls-san=api.example"]
    if number == 1:
        return [*flags, f"--kubeconfig={cluster.data_dir / 'admin.kubeconfig'}"]
    token = next(
        word for word in cluster.holdfast("member", "add").split() if word.startswith("hf1.")
    )
    return [*flags, f"--join={token.partition('@')[0]}@{ADDRESSES[0]}"]


def test_the_floating_address_follows_the_leader() -> None:
    with three_machines() as (lab, programs):

        def holders() -> list[Program]:
            return [program for program in programs if FLOATING in program.home.ip("address")]

        assert f"https://{FLOATING}:6443" in (lab.data_dir / "admin.kubeconfig").read_text()
        until(lambda: is_ready(lab), "the floating address answers")
        for name in ("api.example", "kubernetes.default", "kubernetes.default.svc.cluster.local"):
            resolve = ("--resolve", f"{name}:6443:{ADDRESSES[1]}")
            until(partial(is_ready, lab, *resolve, f"https://{name}:6443/readyz"), name)
        until(lambda: len(holders()) == 1, "one machine holds the address")
        (leader,) = holders()
        leader.kill()
        until(lambda: is_ready(lab), "another control node answers at the address")
        until(lambda: leader not in holders(), "the dead leader's machine loses the address")
        alive = {
            f"{a}:6443" for a, program in zip(ADDRESSES, programs, strict=True) if program.runs
        }
        until(lambda: endpoints(lab) == alive, "the Service drops the dead leader")
        for program in programs:
            program.stop()
        assert not holders()
