"""A team's applications, the commands that manage them, and the state that the team expects.

A team has the role `edit` in one namespace. There it runs PostgreSQL and the shop from Helm charts,
Redis from a Compose project, a site from a manifest, and a blog with `deploy`. All methods must be
called in the cluster's network namespace.
"""

from __future__ import annotations

import asyncio
import itertools
import json
from collections.abc import Awaitable, Callable
from pathlib import Path
from string import Template
from typing import Any, NamedTuple, TypeVar

import yaml

from holdfast.api import kubeconfig
from holdfast.api.client import Client
from holdfast.api.objects.storage import claims, replicated
from tests.clients import conda
from tests.machines.light.layered_images import write_image
from tests.support.alert_sinks import WebhookSink
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST, Cluster
from tests.support.command_line import CommandLine, Result
from tests.year.load import SteadyLoad, request

APPLICATIONS = Path(__file__).parent / "applications"
COMMAND_S = 400.0
TIMEOUT = "--timeout=180s"
APPLY_SITE = ("apply", "-f", "-", "--prune", "--applyset=pages")

T = TypeVar("T")


class ShopRelease(NamedTuple):
    """A good Helm revision of the shop."""

    revision: int
    version: int
    setting: int

    @property
    def page(self) -> str:
        """Return what the shop answers when it runs this release."""
        return f"version {self.version}, setting {self.setting}"


class RecoveryPoint(NamedTuple):
    """A backup or a snapshot, and what it must contain."""

    name: str
    rows: frozenset[int]
    release: ShopRelease
    edition: int
    storage_class: str
    """The class of PostgreSQL's claim, which a clone must have too."""


class NamespaceUser(CommandLine):
    """Someone who runs commands and API calls with one kubeconfig, in one namespace."""

    def __init__(self, lab: Cluster, config: Path, namespace: str) -> None:
        self.lab = lab
        self.config = config
        self.namespace = namespace

    def command(self, *arguments: str, program: str = HOLDFAST) -> list[str]:
        """Return the command line that runs a program as this user."""
        return ["env", f"KUBECONFIG={self.config}", program, "-n", self.namespace, *arguments]

    def invoke(self, *arguments: str, stdin: str = "") -> Result:
        command = self.command(*arguments)
        return Result.of(self.lab.attempt(*command, stdin=stdin, timeout_s=COMMAND_S))

    def evidence(self) -> str:
        return self.lab.evidence()

    def fails(self, message: str, *arguments: str, stdin: str = "") -> None:
        """Run `holdfast`, which must fail with this message."""
        output = self.refused(*arguments, code=1, stdin=stdin)
        assert message in output, f"expected {message!r}:\n{output}"

    def helm(self, *arguments: str) -> str:
        """Run Helm, which must succeed."""
        cache = f"KUBECACHEDIR={self.lab.data_dir.parent / 'kubectl-cache'}"
        command = self.command(*arguments, program=str(conda.program("helm")))
        return self.lab.run("env", cache, *command, timeout_s=COMMAND_S)

    def install(self, release: str, chart: str, **values: object) -> int:
        """Install or upgrade a Helm release, and return its revision."""
        options = ("--install", "--history-max=0", "-ojson", f"--set-json={json.dumps(values)}")
        output = self.helm("upgrade", release, str(APPLICATIONS / chart), *options)
        return int(json.loads(output)["version"])

    def compose(self, *arguments: str, clients: int = 100) -> None:
        """Run a Compose command for the project with Redis."""
        project = str(APPLICATIONS / "ledger/compose.yaml")
        command = self.command("compose", "-f", project, *arguments)
        self.lab.run("env", f"CLIENTS={clients}", *command, timeout_s=COMMAND_S)

    def await_rollout(self, workload: str) -> None:
        """Wait for a rollout, which must succeed."""
        self.holdfast("rollout", "status", workload, TIMEOUT)

    def call(self, work: Callable[[Client], Awaitable[T]]) -> T:
        """Call the API. Checkers poll this way, because it costs far less than a command."""

        async def connected() -> T:
            endpoint = kubeconfig.endpoint(kubeconfig.read([self.config]))
            async with Client.connect(endpoint, manager="year") as client:
                return await work(client)

        return asyncio.run(connected())

    def objects(self, resource: str, labels: str = "") -> list[Any]:
        """List a built-in resource in the namespace."""
        return [*self.call(lambda api: api.list(resource, self.namespace, labels=labels)).objects]


class YearTeam(NamespaceUser):
    """A team. Operations update what it expects, and checkers compare that with the cluster."""

    def __init__(self, lab: Cluster, name: str, address: str, gateway: str) -> None:
        """`address` is the test's own. Without a `gateway`, requests go to its Service."""
        super().__init__(lab, lab.data_dir.parent / f"{name}.kubeconfig", name)
        self.admin = NamespaceUser(lab, lab.data_dir / "admin.kubeconfig", name)
        self.copy = NamespaceUser(lab, self.admin.config, f"{name}-copy")
        """The administrator in the restored namespace. RBAC would not protect the original."""
        self.load = SteadyLoad(f"shop.{name}.example")
        self.webhook = WebhookSink(address)
        """The receiver of the team's alerts."""
        self.gateway = gateway
        self.releases: list[ShopRelease] = []
        """The shop's good releases. The last one must be serving."""
        self.edition = 0
        """The edition that the site must serve."""
        self.rolled_back: set[str] = set()
        """The Deployments whose newest template was rolled back."""
        self.backups: list[RecoveryPoint] = []
        self.snapshots: list[RecoveryPoint] = []
        self.restored: RecoveryPoint | None = None
        """The backup that the copy runs, if there is a copy."""
        self._numbers = itertools.count(1)

    def number(self) -> int:
        """Return a number that the team has not used yet."""
        return next(self._numbers)

    def set_up(self) -> None:
        """Create the namespace and its user, who then installs the applications."""
        self.admin.holdfast("create", "namespace", self.namespace)
        self.admin.holdfast("create", "serviceaccount", "developer")
        self.grant_role()
        self.sign_in()
        self.holdfast("alerts", "add", stdin=self.webhook.url)
        self.install("db", "database")
        self.compose("up", "--wait")
        self.publish()
        self.release(self.number(), self.number())
        service = self.admin.call(
            lambda api: api.get("services", "holdfast-ingress", "kube-system")
        )
        self.gateway = self.gateway or service.spec.clusterIP
        self.deploy_blog()

    def grant_role(self) -> None:
        """Give the team's user the role `edit`."""
        binding = {
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": "RoleBinding",
            "metadata": {"name": "developer"},
            "roleRef": {"kind": "ClusterRole", "name": "edit"},
            "subjects": [
                {"kind": "ServiceAccount", "name": "developer", "namespace": self.namespace}
            ],
        }
        self.admin.holdfast("create", "-f", "-", stdin=json.dumps(binding))

    def sign_in(self) -> None:
        """Write the team's kubeconfig, with a new token."""
        token = self.admin.holdfast("create", "token", "developer", "--duration=12h").strip()
        config = yaml.safe_load(self.admin.config.read_text())
        config["users"][0]["user"] = {"token": token}
        self.config.touch(0o600)
        self.config.write_text(yaml.safe_dump(config))

    def release(self, version: int, setting: int) -> None:
        """Roll a good release of the shop out."""
        revision = self.install("shop", "shop", version=version, setting=setting)
        self.await_release(ShopRelease(revision, version, setting))

    def await_release(self, release: ShopRelease) -> None:
        """Wait for the rollout of a good release, and expect it from now on."""
        self.await_rollout("deployment/shop")
        self.releases.append(release)
        self.rolled_back.discard("shop")

    def site(self, edition: int, *, crashes: bool = False) -> str:
        """Return the manifest of an edition of the site."""
        directive = "no_such_directive" if crashes else "return"
        template = Template((APPLICATIONS / "pages.yaml").read_text())
        return template.substitute(team=self.namespace, edition=edition, directive=directive)

    def publish(self) -> None:
        """Roll a good edition of the site out, and prune what it no longer needs."""
        self.edition = self.number()
        self.holdfast(*APPLY_SITE, "--wait", TIMEOUT, stdin=self.site(self.edition))
        self.rolled_back.discard("pages")

    def deploy_blog(self) -> None:
        """Push a new image to the cluster, and serve it."""
        text, host = f"release-{self.number()}", f"blog.{self.namespace}.example"
        image = f"holdfast.internal/blog:{text}"
        files = {"busybox": Path(static_busybox()).read_bytes(), "index.html": text.encode()}
        files["bin/true"] = b"#!/busybox sh\n"  # `nodes_serve` runs it in any of a team's pods.
        command = ["/busybox", "sh", "-c", "trap exit TERM; /busybox httpd -f -p 80 -h / & wait"]
        archive = write_image(self.config.with_suffix(".tar"), image, files, command=command)
        self.holdfast("image", "push", archive)
        self.holdfast("deploy", f"--image={image}", "--port=80", f"--host={host}", "--issuer=none")
        assert request(self.gateway, host) == text

    def recovery_point(self) -> RecoveryPoint:
        """Return a new name, with what a backup or snapshot that starts now must contain."""
        name, rows = f"{self.namespace}-{self.number()}", frozenset(self.load.acknowledged)
        storage_class = self.claim("db").spec.storageClassName
        return RecoveryPoint(name, rows, self.releases[-1], self.edition, storage_class)

    def pod(self, prefix: str) -> Any:
        """Return the pod whose name begins with `prefix`."""
        (pod,) = (pod for pod in self.objects("pods") if pod.metadata.name.startswith(prefix))
        return pod

    def claim(self, workload: str) -> Any:
        """Return the claim of a database."""
        (name,) = claims.used_by(self.pod(workload))
        return self.call(lambda api: api.get(claims.CLAIMS, name, self.namespace))

    def is_replicated(self, workload: str) -> bool:
        """Return whether a database is in the storage pool."""
        return self.claim(workload).spec.storageClassName == replicated.CLASS
