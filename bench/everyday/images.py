"""Take a new image of 500 MB from its archive to a running container.

The image is made of this machine's programs and libraries, which compress as real layers do. It is
already ten times as large as many images, so there is no larger size. The peers use the node's own
containerd, in a namespace of their own.
"""

from __future__ import annotations

import contextlib
import hashlib
import itertools
import json
import random
import subprocess
import tarfile
from collections.abc import Collection, Iterator
from pathlib import Path

from bench.everyday.lab import Lab
from bench.everyday.table import Row, Sample
from holdfast.api.features.images import oci
from holdfast.system.packages.package_files import own_architecture
from tests.support.busybox import static_busybox
from tests.support.cluster import HOLDFAST
from tests.support.waiting import until

_THROUGH_REGISTRY = "skopeo copy to a registry, ctr pull and ctr run"
PUSH = Row("image.push", _THROUGH_REGISTRY, 1)
IMPORT = Row("image.import", _THROUGH_REGISTRY, 1)
LOCAL_IMPORT = Row("image.import-locally", "ctr import and ctr run, which keep no second copy")
ROWS = (PUSH, IMPORT, LOCAL_IMPORT)
LAYER_BYTES = 500_000_000
FILE_BYTES_MAX = 20_000_000
REGISTRY = "127.0.0.1:5999"


def measure(lab: Lab, wanted: Collection[Row]) -> Iterator[Sample]:
    """Measure one round, which takes most of a minute."""
    if lab.scale != 1:
        return
    archive = lab.directory / "image.tar"
    (socket,) = lab.cluster.data_dir.glob("**/containerd/containerd.sock")
    ctr = ("ctr", f"--address={socket}", "--namespace=peer")

    def run_with_ctr(image: str) -> float:
        took_s = lab.time_on_cluster(*ctr, "run", "--rm", image, "bench-peer", "/busybox", "true")
        lab.cluster.run(*ctr, "images", "remove", "--sync", image)
        return took_s

    def run_pod(name: str, image: str) -> float:
        run = ("run", name, f"--image={image}", "--command", "--", "/busybox", "sleep", "999")
        wait = ("wait", "--for=condition=Ready", f"pod/{name}", "--timeout=15m")
        took_s = lab.time_on_cluster(HOLDFAST, *run) + lab.time_on_cluster(HOLDFAST, *wait)
        lab.cluster.holdfast("delete", "pod", name, "--grace-period=1")
        return took_s

    write_archive(archive, "pushed:1", lab.seed)
    with _registry(lab):
        remote = f"{REGISTRY}/pushed:1"
        ends = (f"docker-archive:{archive}", f"docker://{remote}")
        theirs = lab.time_on_cluster("skopeo", "copy", "--dest-tls-verify=false", *ends)
        theirs += lab.time_on_cluster(*ctr, "images", "pull", "--plain-http", remote)
        theirs += run_with_ctr(remote)
    if PUSH in wanted:
        ours = lab.time_on_cluster(HOLDFAST, "image", "push", str(archive))
        yield Sample(PUSH, ours + run_pod("pushed", "holdfast.internal/pushed:1"), theirs)
    if IMPORT in wanted or LOCAL_IMPORT in wanted:
        write_archive(archive, image := "localhost/imported:1", lab.seed)
        local = lab.time_on_cluster(*ctr, "images", "import", str(archive)) + run_with_ctr(image)
        ours = lab.time_on_cluster(HOLDFAST, "image", "import", str(archive))
        ours += run_pod("imported", image)
        yield Sample(IMPORT, ours, theirs)
        yield Sample(LOCAL_IMPORT, ours, local)
    archive.unlink()


def write_archive(path: Path, image: str, seed: int) -> None:
    """Write an image as `docker save` does. Its one layer differs for each name."""
    files = sorted(
        each
        for folder in ("/usr/bin", "/usr/lib")
        for each in Path(folder).rglob("*")
        if each.is_file() and not each.is_symlink() and each.stat().st_size < FILE_BYTES_MAX
    )
    random.Random(seed).shuffle(files)
    layer = path.with_name("layer.tar")
    with tarfile.open(layer, "w", dereference=True, format=tarfile.GNU_FORMAT) as tar:
        tar.add(static_busybox(), "busybox")
        tar.addfile(tarfile.TarInfo(image.replace("/", "-")))
        for number, file in enumerate(itertools.cycle(files)):
            if tar.offset >= LAYER_BYTES:
                break
            tar.add(file, f"data/{number // 100}/{number}")
    with layer.open("rb") as opened:
        diff_id = f"sha256:{hashlib.file_digest(opened, 'sha256').hexdigest()}"
    config = {"os": "linux", "architecture": own_architecture(), "config": {}}
    documents = {
        "config.json": config | {"rootfs": {"type": "layers", "diff_ids": [diff_id]}},
        "manifest.json": [{"Config": "config.json", "RepoTags": [image], "Layers": [layer.name]}],
    }
    with path.open("wb") as output:
        output.writelines(oci.tar_file(k, json.dumps(v).encode()) for k, v in documents.items())
        with tarfile.open(fileobj=output, mode="w") as tar:
            tar.add(layer, layer.name)
    layer.unlink()


@contextlib.contextmanager
def _registry(lab: Lab) -> Iterator[None]:
    config, log = lab.directory / "registry.yml", lab.directory / "registry.log"
    storage = {"filesystem": {"rootdirectory": str(lab.directory / "registry")}}
    config.write_text(
        json.dumps({"version": "0.1", "storage": storage, "http": {"addr": REGISTRY}})
    )
    argv = [*lab.cluster.home.entering, "docker-registry", "serve", str(config)]
    with log.open("w") as output, subprocess.Popen(argv, stdout=output, stderr=output) as server:
        try:
            until(lambda: "listening on" in log.read_text(), "the registry listens")
            yield
        finally:
            server.kill()
