"""Test importing images into a cluster, and pulling them from real registries.

`local_cluster` is the test cluster. Its `holdfast` method runs the CLI against it, and its
`refused` method runs a CLI command that must fail and returns the error message.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from holdfast.cli.cluster import network, settings
from holdfast.runtime.images import archive
from tests.integration.node.registry import HASHED, PASSWORD, USER
from tests.machines.light.layered_images import write_image
from tests.machines.light.programs import Program
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST, Cluster, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(400)]

# Registry addresses: PLAIN serves plain HTTP, and PRIVATE has a certificate from a private CA.
# Nothing listens on MIRRORED, whose mirror is PRIVATE. GATEWAY is the address at which the nodes
# reach the test's own network namespace.
PLAIN, PRIVATE, MIRRORED = (f"{network.GATEWAY}:{port}" for port in (5000, 5001, 5002))
LOOPBACK = "127.0.0.1:5003"  # A plain HTTP registry inside node-1's network namespace.
GUARDED = f"{network.GATEWAY}:5004"  # A plain HTTP registry that asks for a password.
PROXY = f"{network.GATEWAY}:3128"  # Nothing listens there, so whatever uses the proxy fails.
CUSTOM_RESOURCE = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: shops.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Shop, plural: shops}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
---
{apiVersion: example.com/v1, kind: Shop, metadata: {name: a}, spec: {imageName: "IMAGE"}}
"""


@pytest.fixture(scope="module")
def local_cluster() -> Iterator[Cluster]:
    with cluster() as lab:
        proxies = (f"http_proxy=http://{PROXY}", f"https_proxy=http://{PROXY}", "no_proxy=a.test")
        lab.run("env", *proxies, HOLDFAST, "up", "--detach", "--nodes", "2")
        yield lab


def _archive(path: Path, name: str) -> str:
    entries = [
        archive.LayerEntry("bin/sleep", static_busybox().read_bytes(), 0o755),
        archive.LayerEntry("noise", os.urandom(4 << 20)),  # Larger than any flow-control window.
    ]
    path.write_bytes(archive.build(name, entries, archive.ImageConfig(["/bin/sleep", "999"], {})))
    return str(path)


def _create(local_cluster: Cluster, name: str, image: str, node: str = "node-1") -> None:
    spec = {"nodeName": node, "containers": [{"name": "c", "image": image}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
    local_cluster.apply(pod)


def _image_id(local_cluster: Cluster, name: str) -> str:
    """Wait until the pod `name` is Ready, and return the ID of its image."""
    local_cluster.holdfast("wait", f"pod/{name}", "--for=condition=Ready", "--timeout=90s")
    path = "jsonpath={.status.containerStatuses[0].imageID}"
    return local_cluster.holdfast("get", f"pod/{name}", "-o", path).strip()


def test_an_import_reaches_every_node(local_cluster: Cluster, tmp_path: Path) -> None:
    file = _archive(tmp_path / "app.tar", "localhost/app:1")
    assert "forbidden" in local_cluster.refused("--as", "developer", "image", "import", file)
    assert '"node-9" not found' in local_cluster.refused(
        "image", "import", "--node", "node-9", file
    )
    (tmp_path / "noise").write_bytes(os.urandom(4 << 20))
    assert "not imported on node-2" in local_cluster.refused(
        "image", "import", str(tmp_path / "noise")
    )

    output = local_cluster.run("sh", "-c", 'cat "$1" | "$0" image import -', HOLDFAST, file)
    assert sorted(output.splitlines()) == ["- imported on node-1", "- imported on node-2"]
    for node in ("node-1", "node-2"):
        _create(local_cluster, f"on-{node}", "localhost/app:1", node)
    assert _image_id(local_cluster, "on-node-1") == _image_id(local_cluster, "on-node-2")


def test_only_pulls_from_outside_use_the_http_proxy(local_cluster: Cluster) -> None:
    error = local_cluster.refused("image", "--node", "node-1", "pull", "registry.test/app:1")
    assert f"proxyconnect tcp: dial tcp {PROXY}" in error
    local_cluster.holdfast("apply", "-f", str(Path(__file__).parents[3] / "examples/web.yaml"))
    local_cluster.holdfast("rollout", "status", "deployment/web")  # It has an HTTP probe.
    assert PROXY not in local_cluster.holdfast("exec", "deployment/web", "--", "env")


def test_pruning_keeps_the_imports_that_are_needed(local_cluster: Cluster, tmp_path: Path) -> None:
    previous, current, custom, obsolete = names = [f"localhost/shop:{tag}" for tag in "abcd"]
    files = [_archive(tmp_path / f"{index}.tar", name) for index, name in enumerate(names)]
    image = ("image", "--node", "node-1")
    local_cluster.holdfast(*image, "import", *files)
    local_cluster.holdfast("create", "deployment", "shop", f"--image={previous}", "--replicas=0")
    local_cluster.holdfast("rollout", "status", "deployment/shop")
    local_cluster.holdfast("set", "image", "deployment/shop", f"*={current}")
    local_cluster.apply(CUSTOM_RESOURCE.replace("IMAGE", custom))

    def removed(*flags: str) -> set[str]:
        output = local_cluster.holdfast(*image, "prune", *flags)
        return {name for name in names if f"{name} removed" in output}

    assert removed() == {obsolete}
    assert removed("--all") == {previous, current, custom}


def test_without_a_cluster_no_other_containerd_is_used(
    local_cluster: Cluster, tmp_path: Path
) -> None:
    (tmp_path / "app.tar").touch()
    image_args = ("image", "--data-dir", str(tmp_path))
    assert "admin.kubeconfig" in local_cluster.refused(
        *image_args, "import", str(tmp_path / "app.tar")
    )
    assert "no node runs in" in local_cluster.refused(*image_args, "list")


@contextlib.contextmanager
def _registry(
    local_cluster: Cluster,
    directory: Path,
    address: str,
    *,
    tls: bool = False,
    enter: Sequence[str] = (),
) -> Iterator[None]:
    """Serve the images in `directory`, which all registries of a test share.

    `enter` is a command prefix that runs the registry in another network namespace.
    """
    http: dict[str, object] = {"addr": address}
    if tls:
        http["tls"] = {"certificate": str(directory / "ca.pem"), "key": str(directory / "key.pem")}
    storage = {"filesystem": {"rootdirectory": str(directory / "images")}}
    config = directory / f"{address}.yml"
    document = {"version": "0.1", "storage": storage, "http": http}
    if address == GUARDED:
        (directory / "users").write_text(f"{USER}:{HASHED}\n")
        document["auth"] = {"htpasswd": {"realm": "test", "path": str(directory / "users")}}
    config.write_text(json.dumps(document))
    argv = [*enter, "docker-registry", "serve", str(config)]
    program = Program(local_cluster.home, argv, config.with_suffix(".log"))
    program.start()
    try:
        until(lambda: "listening on" in program.log, f"the registry at {address}")
        yield
    finally:
        program.kill()


def test_mirrors_plain_http_and_a_private_ca(local_cluster: Cluster, tmp_path: Path) -> None:
    openssl_argv = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-subj",
        "/CN=registry",
    ]
    openssl_argv += ["-addext", f"subjectAltName=IP:{network.GATEWAY}"]
    openssl_argv += ["-keyout", "key.pem", "-out", "ca.pem"]
    subprocess.run(openssl_argv, cwd=tmp_path, check=True, capture_output=True)
    registries = {
        PLAIN: {"plain_http": True},
        PRIVATE: {"ca_file": "ca.pem"},
        MIRRORED: {"mirrors": [f"https://{PRIVATE}"]},
    }
    (tmp_path / "registries.yaml").write_text(json.dumps(registries))
    node_1_netns = network.namespace_name(settings.load(local_cluster.data_dir), "node-1")
    with (
        _registry(local_cluster, tmp_path, PLAIN),
        _registry(local_cluster, tmp_path, PRIVATE, tls=True),
        _registry(
            local_cluster, tmp_path, LOOPBACK, enter=("nsenter", f"--net=/run/netns/{node_1_netns}")
        ),
    ):
        skopeo_copy = ("skopeo", "copy", "--insecure-policy", "--dest-tls-verify=false")
        source = _archive(tmp_path / "image.tar", f"{PLAIN}/pulled:1")
        digest = tmp_path / "digest"
        local_cluster.run(
            *skopeo_copy,
            f"--digestfile={digest}",
            f"oci-archive:{source}",
            f"docker://{PLAIN}/pulled:1",
        )
        pull = ("image", "--node", "node-1", "pull")
        assert "HTTP response to HTTPS client" in local_cluster.refused(*pull, f"{PLAIN}/pulled:1")
        assert "unknown authority" in local_cluster.refused(*pull, f"{PRIVATE}/pulled:1")

        local_cluster.holdfast("up", "--detach", "--registries", str(tmp_path / "registries.yaml"))
        _create(local_cluster, "mirrored", f"{MIRRORED}/pulled:1", "node-2")
        assert _image_id(local_cluster, "mirrored") == f"{MIRRORED}/pulled@{digest.read_text()}"
        local_cluster.holdfast(*pull, *(f"{host}/pulled:1" for host in (PLAIN, PRIVATE, LOOPBACK)))


@pytest.mark.parametrize("host", [GUARDED, "holdfast.internal"])
def test_a_release_pulls_and_inspects_its_image_first(
    local_cluster: Cluster, tmp_path: Path, host: str
) -> None:
    lab, image = local_cluster, f"{host}/web:main"
    scope = ("-n", "private" if host == GUARDED else "stored")
    deploy = (*scope, "deploy", "-f", str(tmp_path / "compose.yaml"))
    busybox = static_busybox().read_bytes()

    def push(version: str) -> None:
        files = {"busybox": busybox, "etc/passwd": f"app:x:{version}:7::/:\n".encode()}
        check = {"Test": ["CMD", "/busybox", "true"]}
        command = ("/busybox", "sleep", "999")
        source = write_image(
            tmp_path / version, "web:main", files, command=command, Healthcheck=check
        )
        if host == GUARDED:
            options = (
                "--insecure-policy",
                "--dest-tls-verify=false",
                f"--dest-creds={USER}:{PASSWORD}",
            )
            lab.run("skopeo", "copy", *options, f"docker-archive:{source}", f"docker://{image}")
        else:
            lab.holdfast(*scope, "image", "push", source)

    def describe(**changes: str) -> None:
        web = {"image": image, "user": "app", "pull_policy": "always", "stop_grace_period": "0s"}
        quick = {"restart": "always", "deploy": {"update_config": {"monitor": "1s"}}}
        project = {"name": "shop", "services": {"web": web | quick | changes}}
        (tmp_path / "compose.yaml").write_text(json.dumps(project))

    def user() -> str:
        return lab.holdfast(*scope, "exec", "deployment/web", "--", "/busybox", "id", "-u").strip()

    lab.holdfast("create", "namespace", scope[1])
    with _registry(lab, tmp_path, GUARDED):
        push("1001")
        describe()
        if host == GUARDED:
            (tmp_path / "registries.yaml").write_text(json.dumps({GUARDED: {"plain_http": True}}))
            lab.holdfast("up", "--detach", "--registries", str(tmp_path / "registries.yaml"))
            assert "services.web.image" in lab.refused(*deploy)
            login = json.dumps({"auths": {GUARDED: {"username": USER, "password": PASSWORD}}})
            secret = {
                "type": "kubernetes.io/dockerconfigjson",
                "stringData": {".dockerconfigjson": login},
            }
            account = {"imagePullSecrets": [{"name": "default"}]}
            metadata = {"name": "default", "namespace": scope[1]}
            for kind, fields in (("Secret", secret), ("ServiceAccount", account)):
                lab.apply({"apiVersion": "v1", "kind": kind, "metadata": metadata, **fields})
        lab.holdfast(*deploy)
        assert user() == "1001"
        describe(image=f"{host}/web:typo")
        assert "services.web.image" in lab.refused(*deploy)
        describe(user="nobody")
        assert 'has no "nobody"' in lab.refused(*deploy)
        push("1002")
        describe()
        lab.holdfast(*deploy)
        assert user() == "1002"
        lab.holdfast(*scope, "app", "undo")
        assert user() == "1001"
    releases = json.loads(lab.holdfast(*scope, "get", "applicationreleases", "-o", "json"))["items"]
    specs = [each["status"]["spec"] for each in releases if "spec" in each["status"]]
    resolved = [spec["services"][0]["resolvedImage"] for spec in specs]
    assert len(resolved) == 3
    for each in resolved:
        assert each["reference"] == f"{image}@{each['digest']}"
        assert each["healthCheck"] == ["/busybox", "true"]
