"""Users who are no administrators build once, and promote, with real images and containers."""

import json
import shutil

import pytest

from tests.support.cluster import HOLDFAST, cluster, node_address

pytestmark = [pytest.mark.integration, pytest.mark.timeout(900)]

DOCKERFILE = """\
FROM scratch
ARG VERSION
COPY busybox /bin/sh
COPY busybox /
ENV VERSION=$VERSION
CMD ["/bin/sh", "-c", "trap exit TERM; /busybox httpd -f -p 8080 -h / & wait"]
"""
PROJECT = """\
name: shop
services:
  web:
    build: .
    restart: always
    environment: {COLOR: "${COLOR}"}
    volumes: [./large:/large:ro, ./small:/small:ro]
    deploy: {update_config: {monitor: 1s}}
x-holdfast:
  environments:
    staging: {namespace: staging}
    production:
      namespace: production
      services: {web: {deploy: {replicas: 2}}}
    far: {namespace: far, context: far}
"""
SHOW = "echo $VERSION $COLOR $(/busybox cat /large/version /small/version)"


@pytest.fixture(scope="module")
def lab():
    with cluster() as running, node_address(running):
        running.holdfast("up", "--detach")
        yield running


def user(lab, *kubeconfigs):
    def run(folder, *arguments):
        setting = f"KUBECONFIG={':'.join(map(str, kubeconfigs))}"
        return lab.run("env", f"--chdir={folder}", setting, HOLDFAST, *arguments, timeout_s=400)

    return run


def test_production_runs_what_staging_ran_even_after_staging_is_gone(lab, folder, tmp_path):
    files = {"Dockerfile": DOCKERFILE, "compose.yaml": PROJECT}
    files |= {"large/ballast": "x" * 200_000, "large/version": "1\n", "small/version": "1\n"}
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    (clone := tmp_path / "clone").mkdir()
    shutil.copy(folder / "compose.yaml", clone)
    lab.holdfast("user", "add", "ada", "-n=staging", "-n=production", f"--file={tmp_path}/ada")
    lab.holdfast("user", "add", "ci", "-n=far", "--context-name=far", f"--file={tmp_path}/far")
    ada = user(lab, tmp_path / "ada", tmp_path / "far")

    def shown(environment):
        return ada(clone, "compose", "--to", environment, "exec", "web", "/bin/sh", "-c", SHOW)

    ada(folder, "app", "set", "--to=staging", "COLOR=red")
    ada(folder, "deploy", "--to=staging", "--build-arg=VERSION=1")
    (clone / ".env").write_text("COLOR=laptop\n")
    ada(clone, "app", "set", "--to=production", "COLOR=blue")
    promote = "app", "promote", "--from=staging", "--accept-build-arg=VERSION"
    ada(clone, *promote, "--to=production")
    assert shown("production") == "1 blue 1 1\n"

    (folder / "large/version").write_text("2\n")
    ada(folder, "deploy", "--to=staging", "--build-arg=VERSION=2")
    ada(clone, *promote, "--to=production")
    assert shown("production") == "2 blue 2 1\n"
    # No one user may use both namespaces, so the layers pass through the client.
    ada(clone, "app", "set", "--to=far", "COLOR=green")
    ada(clone, *promote, "--to=far")
    assert shown("far") == "2 green 2 1\n"

    def digests(namespace):
        listed = json.loads(lab.holdfast("get", "storedimages", "-n", namespace, "-ojson"))
        return {each["spec"]["blobs"][0]["digest"] for each in listed["items"]}

    assert digests("far") < digests("production") == digests("staging")
    lab.holdfast("delete", "namespace", "staging")
    ada(clone, "app", "undo", "--to=production")
    assert shown("production") == "1 blue 1 1\n"


def test_a_site_is_promoted_between_namespaces_with_its_procfile(lab, folder, tmp_path):
    (folder / "Dockerfile").write_text(DOCKERFILE)
    lab.holdfast("user", "add", "bob", "-n=one", "-n=two", f"--file={tmp_path}/bob")
    bob = user(lab, tmp_path / "bob")
    for name in ("one", "two"):
        bob(folder, "deploy", f"-n={name}", f"--host={name}.test", "--issuer=none", "--detach")
    (folder / "Procfile").write_text("release: echo migrated to $VERSION\n")
    bob(folder, "deploy", "--build-arg=VERSION=2", "--no-cache", "--detach")
    promoted = bob(tmp_path, "app", "promote", "--from=one", "-n=two", "--accept-build-arg=VERSION")
    assert promoted.endswith("http://two.test/\n")
    assert bob(tmp_path, "app", "run", "-n=two", "/bin/sh", "-c", "echo $VERSION") == "2\n"
    (site,) = json.loads(bob(tmp_path, "get", "application/web", "-n=two", "-ojson"))["spec"][
        "services"
    ]
    assert "migrated" in " ".join(site["releaseCommand"])
