"""Run the transcripts with which the main guides begin, and all of docs/guides/shop.md."""

from __future__ import annotations

import hashlib
from pathlib import Path

import pytest

from tests.integration.guides.transcripts import PROGRAMS, ReaderShell, blocks, imitate_clone
from tests.machines import packages, sets
from tests.machines.light import public_images
from tests.machines.namespaces import ROOT
from tests.support.alert_sinks import WebhookSink
from tests.support.cluster import cluster, node_address
from tests.support.installed_cluster import FIRST, InstalledCluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1800)]


def opening(guide, actual={}):  # noqa: B006
    return blocks(f"guides/{guide}.md", actual=actual)[0]


@pytest.fixture
def lab():
    with cluster() as lab, node_address(lab):
        yield lab


@pytest.fixture
def shell(lab, tmp_path):
    imitate_clone(tmp_path)
    path = f"{PROGRAMS}:{lab.environment['PATH']}"
    return ReaderShell(lab.home.entering, tmp_path, lab.environment | {"PATH": path})


def test_the_shop(shell):
    shell.follow("".join(blocks("guides/shop.md")))


@pytest.mark.parametrize(
    "guide", ["apply", "compose", "gateway", "rollouts", "troubleshooting", "users"]
)
def test_a_guide_on_a_new_cluster(shell, guide):
    shell.run("holdfast up --detach")
    shell.follow(opening(guide))


def test_a_database_is_stored_backed_up_and_restored(shell, tmp_path):
    shell.run("holdfast up --detach")
    shell.run(f"holdfast image import {public_images.archive('postgres:18')}")
    for guide in ("storage", "backup", "restore"):
        shell.follow(opening(guide, {"/mnt/backups": f"{tmp_path}/backups"}))


def test_alerts(lab, shell):
    shell.run("holdfast up --detach")
    with lab.home.entered():
        sink = WebhookSink()
    with sink:
        shell.follow(opening("alerts", {"https://hooks.example.com/cluster": sink.url}))
        until(lambda: sink.with_status("firing"), "the alert")


def test_an_installed_cluster_is_upgraded_and_gets_replicated_volumes():
    package = packages.variant("next")
    with sets.booted(1, 2, same=True, installed=True, storage=True) as machines:
        installed = InstalledCluster(machines)
        installed.create()
        image = installed.copy(FIRST, public_images.archive("postgres:18"))
        installed.holdfast("image", "import", image)
        actual = {
            "holdfast_RELEASE_amd64.deb": installed.copy(FIRST, package),
            "--sha256 SUM": f"--sha256 {hashlib.sha256(package.read_bytes()).hexdigest()}",
            "examples/database.yaml": installed.copy(FIRST, ROOT / "examples/database.yaml"),
        }
        shell = ReaderShell(machines.entering(FIRST), Path("/root"))
        for guide in ("upgrade", "replicated-volumes"):
            shell.follow(opening(guide, actual))
