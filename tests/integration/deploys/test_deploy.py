"""A developer with the role `edit` deploys a folder to real nodes behind three control nodes."""

import json
import os
import re
import shutil
import signal

import psutil
import pytest

from tests.machines.light.layered_images import write_image
from tests.support.cluster import HOLDFAST, cluster
from tests.support.waiting import until

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1500)]

START = 'trap exit TERM; echo "%s $COLOR" >/index.html; /busybox httpd -f -p 8080 -h / & wait'


@pytest.fixture
def lab():
    with cluster() as running:
        running.run(HOLDFAST, "up", "--detach", "--control=3", "--nodes=2", timeout_s=600)
        running.holdfast(
            "annotate",
            "--overwrite",
            "namespace/kube-system",
            "holdfast.dev/gateway-host-ports=80,443",
        )
        yield running


def test_from_a_folder_to_https(lab, folder, tmp_path):
    def as_ada(*arguments):
        return lab.attempt(HOLDFAST, f"--kubeconfig={tmp_path}/ada", *arguments, timeout_s=600)

    def release(script, *flags):
        (folder / "start").write_text(script)
        return as_ada("deploy", str(folder), *flags)

    def page():
        address = as_ada("get", "ingress/web", "-o=jsonpath={..ingress[0].ip}").stdout
        flags = "-skm5", "--noproxy", "*", "--resolve", f"shop.test:443:{address}"
        return lab.attempt("curl", *flags, "https://shop.test").stdout.strip()

    (folder / "env").write_text("COLOR=red\n")
    lab.holdfast("user", "add", "ada", "-n", "shop", f"--file={tmp_path}/ada")
    lab.holdfast("cordon", "node-2")

    first = release(
        START % "one", "--host=shop.test", "--issuer=cluster-ca", f"--env-file={folder}/env"
    )
    assert first.stdout.endswith("https://shop.test/\n"), first.stdout + first.stderr
    assert page() == "one red"
    second = release(START % "two")
    assert re.search(r"\([0-9.]+(B|Ki) sent of", second.stdout), second.stdout + second.stderr
    assert page() == "two red"

    # A node that has never had the image gets the first release, after the leader lost its copy.
    leader = re.search(r"(?i)(control-\d).*\bleader", lab.holdfast("member", "list"))[1]
    for pid in lab.pids("holdfast.control"):
        if leader in (argv := psutil.Process(pid).cmdline()):
            shutil.rmtree(f"{argv[argv.index('--data-dir') + 1]}/images")
            os.kill(pid, signal.SIGKILL)
    lab.holdfast("uncordon", "node-2")
    lab.holdfast("cordon", "node-1")
    assert as_ada("rollout", "undo", "deployment/web").returncode == 0
    until(lambda: page() == "one red", "the first release is back", 300, poll_s=2)
    copies = "get", "storedimages", "-o=jsonpath={..copies[*]}"
    until(lambda: len(as_ada(*copies).stdout.split()) == 6, "all copies exist", 300, poll_s=2)

    # The undo may still be under observation, and the second release must not return.
    bad = release("echo the database is missing; exit 1")
    assert bad.returncode == 1
    assert "the database is missing" in bad.stdout + bad.stderr
    assert page() == "one red"

    # Another team can use the image on that node neither by a name nor by its ID.
    pods = json.loads(as_ada("get", "pods", "-o=json").stdout)["items"]
    status = pods[0]["status"]["containerStatuses"][0]
    for number, image in enumerate(
        (status["image"], status["image"].replace("/", "/shop/"), status["imageID"])
    ):
        spec = {"containers": [{"name": "main", "image": image, "imagePullPolicy": "Never"}]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": f"other-{number}"}}
        lab.holdfast("create", "-f", "-", stdin=json.dumps(pod | {"spec": spec}))
    until(lambda: lab.holdfast("get", "pods").count("ErrImageNeverPull") == 3, "all are refused")

    files, command = {"busybox": (folder / "busybox").read_bytes()}, ["/busybox", "true"]
    archive = write_image(tmp_path / "tool.tar", "localhost/tool:1", files, command=command)
    lab.holdfast("image", "import", "--node=node-1", archive)
    lab.holdfast("run", "tool", "--image=localhost/tool:1", "--restart=Never")
    lab.holdfast("wait", "pod/tool", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=90s")
