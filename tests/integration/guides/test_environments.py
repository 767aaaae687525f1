"""Follow docs/guides/environments.md from top to bottom, while visitors use production.

The developer and the CI job have the role `edit`, the client-only wheel and a clone without `.env`.
"""

from __future__ import annotations

import base64
import contextlib
import itertools
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import requests
import yaml

from bundle import client_wheel
from holdfast.api import build_info
from tests.integration.guides.transcripts import (
    PROGRAMS,
    ReaderShell,
    TranscriptStep,
    blocks,
    steps,
)
from tests.integration.stacks import images
from tests.integration.stacks.day_two import add_witness
from tests.integration.stacks.visitors import StackBrowser, steady_visits
from tests.machines.namespaces import ROOT
from tests.support.cluster import HOLDFAST, NODE_ADDRESS, Cluster, cluster, node_address
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

PAGE = "guides/environments.md"
KUBERNETES_WORD = re.compile(
    r"(?i:\b(kubernetes|kubectl|pods?|deployments?|replicasets?|ingress(es)?|configmaps?|claims?"
    r"|networkpolic\w+|init containers?|manifests?|probes?|nodes?(?!-))\b"
    r"|\b(job|secret|service)(\.batch)?/)"
    r"|\b(Secret|Job|Service)s?\b"
)
# A test has no Let's Encrypt, and no time for the default watch.
ACTUAL = {
    "    x-holdfast:\n      release:": "    deploy: {update_config: {monitor: 15s}}\n"
    "    x-holdfast:\n      issuer: cluster-ca\n      release:"
}


class GuideReader:
    """The people of the guide, who take its transcripts in order."""

    def __init__(self, lab: Cluster, home: Path) -> None:
        self._lab, self._home = lab, home
        self._transcripts = iter(blocks(PAGE))
        self._outputs: list[str] = []
        whole_project = {"PATH": f"{PROGRAMS}:{lab.environment['PATH']}"}
        self._admin = ReaderShell(lab.home.entering, home, lab.environment | whole_project)
        self._environment = images.builder_environment(home / "buildah") | {
            "HOME": str(home),
            "PATH": f"{_install_client(home / 'client')}:/usr/sbin:/usr/bin:/sbin:/bin",
        }
        self._clone = home / "clone"
        _create_repository(self._clone)
        self._developer = ReaderShell(lab.home.entering, self._clone, self._environment)

    def follow_as_administrator(self) -> None:
        """Take the next transcript with the whole project and the cluster's own kubeconfig."""
        self._admin.follow(next(self._transcripts))

    def follow(self) -> None:
        """Take the next transcript as the developer."""
        for step in steps(next(self._transcripts)):
            self._take(self._developer, step)

    def push_code(self, number: int) -> None:
        """Commit a change, and run the last step of the guide's workflow in a new clone."""
        _commit_code(self._clone, number, "Change the footer")
        checkout, step = self._home / "checkout", _workflow_steps()[-1]
        _git(self._home, "clone", str(self._clone), str(checkout))
        (secret,) = step["env"]
        access = (self._home / "ci.kubeconfig").read_text()
        environment = self._environment | {"RUNNER_TEMP": str(self._home), secret: access}
        runner = ReaderShell(self._lab.home.entering, checkout, environment)
        self._take(runner, TranscriptStep(step["run"], []))

    def check_the_end(self, *secrets: str) -> None:
        """Check that no transcript is left, and that no output has a secret or Kubernetes word."""
        assert next(self._transcripts, None) is None
        lines = "".join([(ROOT / "docs" / PAGE).read_text(), *self._outputs]).splitlines()
        assert not [line for line in lines if any(secret in line for secret in secrets)]
        assert not [line for line in lines if KUBERNETES_WORD.search(line)]

    def _take(self, shell: ReaderShell, step: TranscriptStep) -> None:
        began = time.strftime("%T")
        self._outputs.append(output := shell.take(step))
        print(f"{began} $ {step.command}\n{output}", end="")  # noqa: T201


class RowWriter:
    """A visitor who adds numbered rows, and remembers which of them the site has acknowledged."""

    def __init__(self) -> None:
        self._numbers = itertools.count()
        self.acknowledged: dict[int, float] = {}
        """The time of each row's answer, on the monotonic clock."""
        self.failures = 0

    def write(self, visitor: StackBrowser) -> None:
        """Add a row."""
        visitor.visit("/witness/rows/visit", "POST", json=(number := next(self._numbers)))
        self.acknowledged[number] = time.monotonic()

    def try_to_write(self, visitor: StackBrowser) -> None:
        """Add a row, or count the failure."""
        try:
            self.write(visitor)
        except (AssertionError, requests.RequestException):
            self.failures += 1

    def wait_for_a_row(self) -> None:
        """Wait until one more row is acknowledged."""
        count = len(self.acknowledged)
        until(lambda: len(self.acknowledged) > count, "a row is written")


def _install_client(folder: Path) -> Path:
    """Install the client-only wheel in a new virtual environment, and return its `bin`."""
    wheel = client_wheel.build(ROOT, build_info.source_version(ROOT), folder.parent)
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", folder], check=True)
    pip = sys.executable, "-m", "pip", "--python", folder, "install", "--quiet"
    subprocess.run([*pip, wheel], check=True)
    return folder / "bin"


def _git(folder: Path, *arguments: str) -> None:
    author = "-c", "user.name=Ada", "-c", "user.email=ada@example.com"
    environment = {"PATH": os.defpath}
    subprocess.run(["git", *author, *arguments], cwd=folder, env=environment, check=True)


def _create_repository(folder: Path) -> None:
    shutil.copytree(images.FOLDERS["wagtail"], folder)
    (folder / "compose.yaml").write_text(blocks(PAGE, "yaml", ACTUAL)[0])
    add_witness(folder)
    for name in (".gitignore", ".dockerignore"):
        with (folder / name).open("a") as file:
            file.write(".git\n.vars\n")  # ReaderShell keeps its variables in the latter.
    _git(folder, "init", "--quiet")
    _commit_code(folder, 1, "Start the site")


def _commit_code(folder: Path, number: int, subject: str) -> None:
    (folder / "witness/release.py").write_text(f"NUMBER = {number}\nCOLUMN = 'kind'\n")
    _git(folder, "add", ".")
    _git(folder, "commit", "--quiet", "--message", subject)


def _workflow_steps():
    return yaml.safe_load(blocks(PAGE, "yaml")[1])["jobs"]["deploy"]["steps"]


def _secret(lab: Cluster, namespace: str, name: str, key: str) -> str:
    encoded = lab.holdfast("get", "-n", namespace, f"secret/{name}", f"-o=jsonpath={{.data.{key}}}")
    return base64.b64decode(encoded).decode()


def _browser(lab: Cluster, namespace: str, host: str, home: Path) -> StackBrowser:
    ca_file = home / f"{namespace}.crt"
    ca_file.write_text(_secret(lab, namespace, "web-tls", r"ca\.crt"))
    return StackBrowser(lab.home, NODE_ADDRESS, host, ca_file)


def _password(lab: Cluster, namespace: str) -> str:
    return _secret(lab, namespace, "web-env", "POSTGRES_PASSWORD")


def _image(lab: Cluster, namespace: str) -> str:
    path = "{.spec.template.spec.containers[0].image}"
    return lab.holdfast("get", "-n", namespace, "deployment/web", f"-o=jsonpath={path}")


def _code(browser: StackBrowser) -> int:
    return browser.visit("/witness/web").json()["code"]


def _rows(browser: StackBrowser) -> list[int]:
    return browser.visit("/witness/rows/visit").json()


@pytest.fixture
def lab() -> Iterator[Cluster]:
    images.prepare("wagtail")
    with cluster() as running, node_address(running):
        running.run(HOLDFAST, "up", "--detach", timeout_s=600)
        host_ports = "holdfast.dev/gateway-host-ports=80,443"
        running.holdfast("annotate", "--overwrite", "namespace/kube-system", host_ports)
        database = str(images.database_archive("wagtail"))
        running.run(HOLDFAST, "image", "import", database, timeout_s=600)
        yield running


def test_a_developer_follows_the_guide(lab, tmp_path, capsys):
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, tmp_path)
        reader, writer = GuideReader(lab, tmp_path), RowWriter()
        reader.follow_as_administrator()
        for _task in ("use the kubeconfig", "store the secrets", "deploy", "promote"):
            reader.follow()
        staging = stack.enter_context(_browser(lab, "cms-staging", "staging.example.com", tmp_path))
        site = stack.enter_context(_browser(lab, "cms-production", "cms.example.com", tmp_path))
        old_password = _password(lab, "cms-production")
        assert old_password != _password(lab, "cms-staging")

        with steady_visits(site, _code, writer.write) as before:
            reader.follow_as_administrator()
            reader.push_code(2)
            assert (_code(staging), _code(site)) == (2, 1)
            reader.follow()  # Promote.
            assert _code(site) == 2
            assert _image(lab, "cms-production") == _image(lab, "cms-staging")
            dumped = set(writer.acknowledged)
            reader.follow()  # Dump and load.
            assert dumped and dumped <= set(_rows(staging))

        with steady_visits(site, writer.try_to_write):
            writer.wait_for_a_row()
            earlier = len(writer.acknowledged) - 1
            reader.follow()  # Rotate.
            writer.wait_for_a_row()
        times = list(writer.acknowledged.values())[earlier:]
        gap_s = max(later - sooner for sooner, later in itertools.pairwise(times))
        new_password = _password(lab, "cms-production")
        assert new_password != old_password

        with steady_visits(site, _code, writer.write) as after:
            reader.follow()  # Undo.
            assert _code(site) == 1
        assert _password(lab, "cms-production") == new_password
        stored = _rows(site)
        assert writer.acknowledged.keys() <= set(stored) and len(stored) == len(set(stored))
    with capsys.disabled():
        print(  # noqa: T201
            f"\n{before.answered + after.answered} requests and {len(writer.acknowledged)} rows, of"
            f" which none was lost. The rotation failed {writer.failures} requests, and its longest"
            f" gap between two rows was {gap_s:.1f} s."
        )
    reader.check_the_end(old_password, new_password)
