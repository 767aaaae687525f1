"""A cluster for many seeds, and the team that releases one seed's project in its namespace."""

from __future__ import annotations

import contextlib
import datetime
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization

from holdfast.api.tls import keys
from holdfast.applications import commands
from tests.differential.forks import ForkedCommands
from tests.integration.stacks.images import builder_environment
from tests.shapes import checks, files, images, projects
from tests.shapes.checks import ReleaseObservation
from tests.shapes.projects import DrawnRelease, ReleaseKind
from tests.shapes.tracker import ProjectTracker, tracking
from tests.shapes.visitors import SiteVisitors
from tests.support.cluster import NODE_ADDRESS, Cluster, cluster, node_address
from tests.support.command_line import Result

COMMAND_S = 900.0
SETTLE_S = 90.0
"""How long old processes may take to end after a command, and the workers to empty the queue."""
_EVIDENCE = (("app", "releases"), ("get", "pods", "-o=wide"), ("events",), ("app", "logs"))


class SharedCluster:
    """A cluster, a builder and a certificate. Get one from `shared_cluster`."""

    def __init__(self, lab: Cluster) -> None:
        self.lab, self.directory = lab, lab.data_dir.parent
        self.commands = ForkedCommands(lab, commands)
        self.builder = builder_environment(self.directory / "buildah", shares_cache=False)
        self.tls = self.directory / "tls"
        """The folder with the certificate of every site."""

    def prepare(self) -> None:
        """Give the node and the builder their images, and make the certificate."""
        (archive := self.directory / "image.tar").write_bytes(images.ready_made())
        self.administer("image", "import", str(archive))
        for base in images.bases():
            archive.write_bytes(base)
            pull = "buildah", "pull", "--quiet", f"docker-archive:{archive}"
            subprocess.run(pull, env=os.environ | self.builder, check=True, capture_output=True)
        _write_certificate(self.tls)

    def administer(self, *arguments: str) -> str:
        """Run `holdfast` as the administrator, and return its output."""
        return self.lab.output_of(self.commands.run(arguments, COMMAND_S))


@contextlib.contextmanager
def shared_cluster() -> Iterator[SharedCluster]:
    """Yield a prepared cluster, and purge it afterwards."""
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        shared = SharedCluster(lab)
        host_ports = "holdfast.dev/gateway-host-ports=80,443"
        shared.administer("annotate", "namespace/kube-system", host_ports)
        shared.prepare()
        yield shared


def run_seed(shared: SharedCluster, seed: int, report: Path) -> list[str]:
    """Make a seed's releases until one has violations. Return these, and then keep a report."""
    shutil.rmtree(report, ignore_errors=True)
    shape, releases = projects.draw(seed)
    with tracking(shared.lab.home, NODE_ADDRESS) as tracker:
        team = _Team(shared, f"seed-{seed}", shape, tracker)
        try:
            team.join()
            for count, release in enumerate(releases, 1):
                seen = team.release(releases[:count])
                if found := checks.violations(shape, releases[:count], seen):
                    found = [f"release {count} ({release.kind}): {each}" for each in found]
                    team.write_report(report, [projects.describe(shape, releases), *found])
                    return found
        finally:
            team.leave()
    return []


class TeamAccount:
    """The account of a user with the role edit. Its commands run in the project's folder."""

    def __init__(self, shared: SharedCluster, namespace: str) -> None:
        self._shared, self.namespace, self.host = shared, namespace, f"{namespace}.example.com"
        self.home = shared.directory / namespace
        self.folder, self._kubeconfig = self.home / "shop", self.home / "kubeconfig"
        self.builder = shared.builder
        self.log: list[tuple[float, str]] = []
        self._pushed: set[str] = set()

    def join(self, served_service: str) -> None:
        """Get the namespace, with a certificate that keeps the cluster from ordering one."""
        self.folder.mkdir(parents=True)
        name, tls = self.namespace, self._shared.tls
        self._shared.administer("user", "add", name, "-n", name, f"--file={self._kubeconfig}")
        pair = f"--cert={tls}/fullchain.pem", f"--key={tls}/privkey.pem"
        self.holdfast("create", "secret", "tls", f"{served_service}-tls", *pair).require_success()

    def commit(self, shape: projects.ProjectShape, release: DrawnRelease, tracker: str) -> None:
        """Write a release's files, and push its images as CI would."""
        shutil.rmtree(self.folder)
        for path, text in files.project_files(shape, release, tracker).items():
            (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / path).write_text(text)
        if shape.front == "https":
            shutil.copytree(self._shared.tls, self.folder / "certbot/conf/live/shop")
        for name in sorted({*files.ci_images(shape, release.code)} - self._pushed):
            archive = self.home / "image.tar"
            archive.write_bytes(images.from_ci(shape, release.code, name))
            self.holdfast("image", "push", str(archive), name).require_success()
            self._pushed.add(name)

    def holdfast(self, *arguments: str) -> Result:
        """Run a command, which may fail."""
        self.log.append((time.time(), f"$ holdfast {' '.join(arguments)}"))
        variables = self.builder | {"KUBECONFIG": str(self._kubeconfig)}
        result = self._shared.commands.run(arguments, COMMAND_S, self.folder, variables)
        self.log.append((time.time(), str(result)))
        assert "Traceback" not in result.err, str(result)
        return result

    def write_report(
        self, folder: Path, summary: Sequence[str], others: Sequence[tuple[float, str]]
    ) -> None:
        """Keep the project's files, what happened in order of time, and the cluster's view."""
        shutil.copytree(self.folder, folder / "project")
        lines = (f"{_time_of_day(at)} {text}" for at, text in sorted([*self.log, *others]))
        (folder / "report.txt").write_text("\n".join((*summary, "", *lines, "")))
        views = (str(self.holdfast(*command)) for command in _EVIDENCE)
        (folder / "cluster.txt").write_text("\n".join(views))


class _Team:
    """The people who release one seed's project."""

    def __init__(
        self,
        shared: SharedCluster,
        namespace: str,
        shape: projects.ProjectShape,
        tracker: ProjectTracker,
    ) -> None:
        self._shared, self._shape, self._tracker = shared, shape, tracker
        self._account = TeamAccount(shared, namespace)
        self._visitors = SiteVisitors(shape, shared.lab.home, NODE_ADDRESS, self._account.host)

    def join(self) -> None:
        """Get a namespace."""
        self._account.join("nginx" if self._shape.front else "web")

    def leave(self) -> None:
        """Delete the namespace and the files."""
        self._tracker.is_releasing = False
        self._shared.administer("delete", "namespace", self._account.namespace)
        shutil.rmtree(self._account.home)

    def release(self, releases: Sequence[DrawnRelease]) -> ReleaseObservation:
        """Make the last of the releases, and return what was seen."""
        shape, tracker, visitors = self._shape, self._tracker, self._visitors
        *earlier, release = releases
        command = ("app", "undo")
        if release.kind is not ReleaseKind.UNDO:
            self._account.commit(shape, release, tracker.address)
            command = ("deploy", "--host", self._account.host)
        tracker.is_releasing = True
        if earlier and shape.worker == "long-jobs":
            tracker.enqueue(job := f"long-{len(releases)}")
            _settle(lambda: not tracker.jobs().taken[job])
        with visitors.load() if earlier else contextlib.nullcontext([]) as during:
            code = self._account.holdfast(*command).code
        tracker.is_releasing = False
        if checks.wrong_result(releases, code):  # The seed has failed, so do not wait for more.
            overlaps = tracker.take_overlaps()
            return ReleaseObservation(code, during, [], tracker.running(), overlaps, tracker.jobs())
        running = []

        def is_changing() -> bool:
            running[:] = tracker.running()
            return bool(checks.wrong_processes(shape, releases, code, running))

        served = [each.code.number for each in earlier if each.kind.is_good]
        with visitors.load() as meanwhile:
            inspected = visitors.inspect(served[-1] if served else None)
            _settle(is_changing)
        _settle(lambda: checks.wrong_jobs(shape, tracker.jobs()))
        after = [*inspected, *meanwhile]
        overlaps = tracker.take_overlaps()
        return ReleaseObservation(code, during, after, running, overlaps, tracker.jobs())

    def write_report(self, folder: Path, summary: Sequence[str]) -> None:
        """Keep what is known of a failed seed."""
        self._account.write_report(folder, summary, [*self._tracker.log, *self._visitors.log])


def _settle(is_changing: Callable[[], object]) -> None:
    """Wait until a state is final. The checks report one that is still wrong after `SETTLE_S`."""
    deadline = time.monotonic() + SETTLE_S
    while is_changing() and time.monotonic() < deadline:
        time.sleep(0.5)


def _time_of_day(at: float) -> str:
    return f"{datetime.datetime.fromtimestamp(at, datetime.UTC):%T.%f}"[:-4]


def _write_certificate(folder: Path) -> None:
    key, name = keys.new(), x509.Name.from_rfc4514_string("CN=shapes")
    now, month = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=30)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - month, now + 2 * month)
    hosts = x509.SubjectAlternativeName([x509.DNSName("*.example.com")])
    certificate = builder.add_extension(hosts, critical=False).sign(key, hashes.SHA256())
    folder.mkdir()
    (folder / "fullchain.pem").write_bytes(certificate.public_bytes(serialization.Encoding.PEM))
    (folder / "privkey.pem").write_bytes(keys.to_pem(key))
