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
    """A cluster of one machine, a builder and a certificate. Get one from `shared_cluster`."""

    def __init__(self, lab: Cluster) -> None:
        self.lab, self.directory = lab, lab.data_dir.parent
        self.commands = ForkedCommands(lab, commands)
        self.builder = builder_environment(self.directory / "buildah", shares_cache=False)
        self.tls = self.directory / "tls"
        """The folder with the certificate of every site."""

    def prepare(self) -> None:
        """Open the gateway's ports, and give the node and the builder their images."""
        host_ports = "holdfast.dev/gateway-host-ports=80,443"
        self.administer("annotate", "namespace/kube-system", host_ports)
        (archive := self.directory / "image.tar").write_bytes(images.ready_made())
        self.administer("image", "import", str(archive))
        for base in images.bases():
            archive.write_bytes(base)
            pull = "buildah", "pull", "--quiet", f"docker-archive:{archive}"
            subprocess.run(pull, env=os.environ | self.builder, check=True, capture_output=True)
        _write_certificate(self.tls)

    def administer(self, *arguments: str) -> None:
        """Run `holdfast` as the administrator."""
        self.lab.output_of(self.commands.run(arguments, COMMAND_S))


@contextlib.contextmanager
def shared_cluster() -> Iterator[SharedCluster]:
    """Yield a prepared cluster, and purge it afterwards."""
    with cluster() as lab, node_address(lab):
        lab.holdfast("up", "--detach")
        shared = SharedCluster(lab)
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


class _Team:
    """A non-admin user, who runs every command in the project's folder."""

    def __init__(
        self,
        shared: SharedCluster,
        namespace: str,
        shape: projects.ProjectShape,
        tracker: ProjectTracker,
    ) -> None:
        self._shared, self._namespace, self._shape = shared, namespace, shape
        self._tracker, self._host = tracker, f"{namespace}.example.com"
        self._home = shared.directory / namespace
        self._folder, self._kubeconfig = self._home / "shop", self._home / "kubeconfig"
        self._visitors = SiteVisitors(shape, shared.lab.home, NODE_ADDRESS, self._host)
        self._pushed: set[str] = set()
        self._log: list[tuple[float, str]] = []

    def join(self) -> None:
        """Get a namespace, with a certificate that keeps the cluster from ordering one."""
        self._folder.mkdir(parents=True)
        name, tls = self._namespace, self._shared.tls
        self._shared.administer("user", "add", name, "-n", name, f"--file={self._kubeconfig}")
        secret = "nginx-tls" if self._shape.front else "web-tls"
        pair = f"--cert={tls}/fullchain.pem", f"--key={tls}/privkey.pem"
        self._holdfast("create", "secret", "tls", secret, *pair).require_success()

    def leave(self) -> None:
        """Delete the namespace and the files."""
        self._tracker.is_releasing = False
        self._shared.administer("delete", "namespace", self._namespace)
        shutil.rmtree(self._home)

    def release(self, releases: Sequence[DrawnRelease]) -> ReleaseObservation:
        """Make the last of the releases, and return what was seen."""
        shape, tracker, visitors = self._shape, self._tracker, self._visitors
        *earlier, release = releases
        command = ("app", "undo")
        if release.kind is not ReleaseKind.UNDO:
            self._commit(release)
            command = ("deploy", "--host", self._host)
        tracker.is_releasing = True
        if earlier and shape.worker == "long-jobs":
            tracker.enqueue(job := f"long-{len(releases)}")
            _settle(lambda: not tracker.jobs().taken[job])
        with visitors.load() if earlier else contextlib.nullcontext([]) as during:
            code = self._holdfast(*command).code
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
        """Keep the project's files, what happened in order of time, and the cluster's view."""
        shutil.copytree(self._folder, folder / "project")
        events = sorted([*self._log, *self._tracker.log, *self._visitors.log])
        lines = (f"{_time_of_day(at)} {text}" for at, text in events)
        (folder / "report.txt").write_text("\n".join((*summary, "", *lines, "")))
        views = (str(self._holdfast(*command)) for command in _EVIDENCE)
        (folder / "cluster.txt").write_text("\n".join(views))

    def _commit(self, release: DrawnRelease) -> None:
        """Write the release's files, and push its images as CI would."""
        shutil.rmtree(self._folder)
        for path, text in files.project_files(self._shape, release, self._tracker.address).items():
            (self._folder / path).parent.mkdir(parents=True, exist_ok=True)
            (self._folder / path).write_text(text)
        if self._shape.front == "https":
            shutil.copytree(self._shared.tls, self._folder / "certbot/conf/live/shop")
        for name in sorted({*files.ci_images(self._shape, release.code)} - self._pushed):
            archive = self._home / "image.tar"
            archive.write_bytes(images.from_ci(self._shape, release.code, name))
            self._holdfast("image", "push", str(archive), name).require_success()
            self._pushed.add(name)

    def _holdfast(self, *arguments: str) -> Result:
        self._log.append((time.time(), f"$ holdfast {' '.join(arguments)}"))
        variables = self._shared.builder | {"KUBECONFIG": str(self._kubeconfig)}
        result = self._shared.commands.run(arguments, COMMAND_S, self._folder, variables)
        self._log.append((time.time(), str(result)))
        assert "Traceback" not in result.err, str(result)
        return result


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
