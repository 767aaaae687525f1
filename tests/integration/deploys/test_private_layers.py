"""A team that knows all digests of another's image gets none of it from the node that runs it."""

import gzip
import json
import subprocess

import pytest
import zstandard

from holdfast.api.features.images import oci
from holdfast.runtime.images.ctr import host_architecture
from tests.machines.light.layered_images import tar_of
from tests.support.busybox import static_busybox
from tests.support.cluster import cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

REGISTRY = "127.0.0.1:5000"
JUNK = gzip.compress(tar_of({"junk": b""}), mtime=0)


class Teams:
    """A node that has run the image of "owner", and an outside registry beside it."""

    def __init__(self, lab, directory):
        self.lab, self.directory = lab, directory
        plain = tar_of({"busybox": static_busybox().read_bytes(), "secret": b"the recipe"})
        self.layer = gzip.compress(plain, 1)
        rootfs = {"type": "layers", "diff_ids": [oci.digest_of(plain)]}
        self.config = {"os": "linux", "architecture": host_architecture(), "rootfs": rootfs}
        output = lab.holdfast("image", "login", "skopeo")
        self.host = output.removeprefix("Push to ").partition("/")[0]

    def push(self, remote, config, layer):
        """Push an image of one layer, whatever its configuration says of that layer."""
        (layout := self.directory / remote.replace("/", "-")).mkdir()

        def blob(media_type, data):
            (layout / oci.digest_of(data).removeprefix("sha256:")).write_bytes(data)
            return {"mediaType": media_type, "digest": oci.digest_of(data), "size": len(data)}

        data = config if isinstance(config, bytes) else json.dumps(config).encode()
        manifest = {"schemaVersion": 2, "mediaType": oci.MANIFEST, "config": blob(oci.CONFIG, data)}
        compression = "zstd" if layer.startswith(oci.ZSTD_MAGIC) else "gzip"
        manifest["layers"] = [blob(oci.GZIP_LAYER.replace("gzip", compression), layer)]
        (layout / "manifest.json").write_text(json.dumps(manifest))
        self.lab.run(
            "skopeo",
            "copy",
            "--preserve-digests",
            "--dest-tls-verify=false",
            f"dir:{layout}",
            f"docker://{remote}",
        )

    def run(self, namespace, image):
        """Return the secret as a pod reads it, or why the pod does not start."""
        name, holdfast = image.rpartition("/")[2], self.lab.holdfast
        command = "--command", "--", "/busybox", "cat", "/secret"
        holdfast("-n", namespace, "run", name, f"--image={image}", "--restart=Never", *command)
        query = "-n", namespace, "get", "pod", name, "-o=jsonpath={..waiting.message}{..exitCode}"
        result = until(lambda: holdfast(*query), "the pod ends or fails", 120, poll_s=1)
        return holdfast("-n", namespace, "logs", name).strip() if result == "0" else result

    def content(self, digest):
        """Return the files of a blob in the node's runtime."""
        found = self.lab.data_dir.rglob(f"blobs/sha256/{digest.removeprefix('sha256:')}")
        return [path for path in found if "images" not in path.relative_to(self.lab.data_dir).parts]


@pytest.fixture(scope="module")
def teams(tmp_path_factory):
    directory = tmp_path_factory.mktemp("layers")
    storage = {"filesystem": {"rootdirectory": str(directory / "registry")}}
    settings = {"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}}
    (directory / "config.yml").write_text(json.dumps(settings))
    with pytest.MonkeyPatch.context() as patch, cluster() as lab:
        patch.setenv("HOME", str(directory))
        argv = *lab.home.entering, "docker-registry", "serve", directory / "config.yml"
        with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as child:
            try:
                lab.holdfast("up", "--detach")
                lab.holdfast("create", "namespace", "owner")
                teams = Teams(lab, directory)
                teams.push(f"{teams.host}/owner/web", teams.config, teams.layer)
                assert teams.run("owner", "holdfast.internal/web") == "the recipe"
                yield teams
            finally:
                child.terminate()


def test_a_stored_image_cannot_claim_an_unpacked_layer(teams):
    teams.push(f"{teams.host}/default/stored", teams.config | {"author": "a"}, JUNK)
    result = teams.run("default", "holdfast.internal/stored")
    assert "is not the one that the configuration lists" in result


def test_an_image_from_a_registry_cannot_claim_a_layer(teams):
    teams.push(f"{REGISTRY}/pulled", teams.config | {"author": "b"}, JUNK)
    assert "wrong diff id" in teams.run("default", f"{REGISTRY}/pulled")
    assert not teams.content(oci.digest_of(teams.layer))


def test_an_image_from_a_registry_cannot_claim_the_id_that_a_pod_shows(teams):
    image_id = teams.lab.holdfast("-n", "owner", "get", "pod/web", "-o=jsonpath={..imageID}")
    (config,) = teams.content(image_id)
    teams.push(f"{REGISTRY}/twin", config.read_bytes(), JUNK)
    assert "belongs to a namespace" in teams.run("default", f"{REGISTRY}/twin")


def test_a_team_that_has_the_same_layer_runs_it(teams):
    teams.push(f"{teams.host}/default/same", teams.config, teams.layer)
    assert teams.run("default", "holdfast.internal/same") == "the recipe"


def test_a_layer_with_zstd_runs(teams):
    layer = zstandard.compress(gzip.decompress(teams.layer))
    teams.push(f"{teams.host}/owner/zstd", teams.config, layer)
    assert teams.run("owner", "holdfast.internal/zstd") == "the recipe"


def test_a_stored_image_cannot_list_a_layer_that_only_the_node_has(teams):
    lab, keys = teams.lab, teams.directory / ".config/containers/certs.d" / teams.host
    lab.holdfast("create", "namespace", "lister")
    curl = "curl", "-fsS", "--noproxy", "*", "--cacert", f"{keys}/ca.crt"
    curl += "--cert", f"{keys}/client.cert".replace(":", r"\:"), "--key", f"{keys}/client.key"
    manifest = (teams.directory / f"{teams.host}-owner-web/manifest.json").read_text()
    for text in (manifest, json.dumps(teams.config)):
        path = f"/v2/lister/web/blobs/uploads/?digest={oci.digest_of(text.encode())}"
        lab.run(*curl, "--data-binary", text, f"https://{teams.host}{path}")
    stored = json.loads(lab.holdfast("get", "storedimages", "-n", "owner", "-o=json"))["items"][0]
    copy = json.dumps(stored | {"metadata": {"name": "copy"}})
    lab.holdfast("create", "-n", "lister", "-f", "-", stdin=copy)
    assert "the namespace has no such blob" in teams.run("lister", "holdfast.internal/web")
