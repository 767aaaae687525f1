"""Compose builds with each real builder, for simulated nodes of two architectures."""

import json
import os
import shutil
import tarfile

import pytest

from holdfast.api.errors import ApiError
from holdfast.cli.features.images import builders, publisher
from holdfast.cli.features.images.archives import open_archive
from tests.machines.light.docker_daemons import docker_daemon
from tests.support import hollow_cluster

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

SNAP = """#!/bin/sh
exec unshare --mount sh -c 'mount -t tmpfs private "$0" && exec "$@"' %s %s "$@"
"""
"""Like Docker's snap, this client has a temporary directory of its own."""


@pytest.fixture(scope="module")
def mixed(tmp_path_factory):
    with hollow_cluster.hollow_cluster(tmp_path_factory.mktemp("builds")) as cluster:
        for name in "abc":
            node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}}
            cluster.run("create", "-f", "-", stdin=json.dumps(node))
            status = json.dumps({"status": {"nodeInfo": {"architecture": "s390x"}}})
            cluster.run("patch", "node", name, "--subresource=status", "-p", status)
        yield cluster


@pytest.fixture(params=builders.BUILDERS)
def builder(request, folder, tmp_path, monkeypatch):
    if request.param != "docker":
        yield request.param
        return
    with docker_daemon(tmp_path / "d") as host:
        (hidden := tmp_path / "hidden").mkdir()
        (tmp_path / "docker").write_text(SNAP % (hidden, shutil.which("docker")))
        (tmp_path / "docker").chmod(0o755)
        monkeypatch.setattr("tempfile.tempdir", str(hidden))
        monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
        monkeypatch.setenv("DOCKER_HOST", host)
        yield request.param


def up(cluster, folder, project, *flags, **keys):
    """Apply a project of one service without pods, and return its pod template's spec."""
    build = {"dockerfile_inline": "FROM scratch\nCOPY start /\n"}
    file = folder / "compose.yaml"
    file.write_text(json.dumps({"services": {"web": {"build": build, "scale": 0, **keys}}}))
    cluster.run("compose", "-p", project, "-f", str(file), "up", "-d", *flags)
    deployment = json.loads(cluster.run("get", "deployment/web", "-n", project, "-o=json"))
    return deployment["spec"]["template"]["spec"]


def test_a_build_is_for_the_nodes_and_changes_only_with_its_files(mixed, builder, folder):
    arguments = mixed, folder, builder, f"--builder={builder}"
    (folder / "start").write_text("one")
    first = up(*arguments)
    assert up(*arguments, "--build") == first
    assert first["nodeSelector"] == {"kubernetes.io/arch": "s390x"}
    assert up(*arguments) == first
    (folder / "start").write_text("second")
    assert up(*arguments, "--build") != first


async def test_an_archive_for_an_import_has_the_name_of_its_image(builder, folder, tmp_path):
    (folder / "start").write_text("one")
    await builders.run([*builders.build_arguments(builder, tmp_path), "--tag=web", str(folder)])
    image, path = await builders.save(builder, tmp_path, "localhost/compose/web")
    with open_archive(path) as archive:
        assert [each.names for each in archive.images] == [[image]]


@pytest.mark.parametrize("is_inline", [False, True])
async def test_env_files_and_kubeconfigs_stay_out_of_an_image(builder, folder, is_inline):
    text = "FROM scratch\nCOPY . /\nCOPY build.env /\n"
    files = dict.fromkeys(("build.env", "a (1).env", "sub/.env", "keys", "page", "notes"), "A=1")
    files |= {"ada.kubeconfig": "kind: Config\nusers: []", "Dockerfile": text}
    files[".dockerignore"] = "notes\nb*\n!build.env\n.dockerignore"
    (folder / "sub").mkdir()
    for name, content in files.items():
        (folder / name).write_text(content)
    before = sorted(folder.rglob("*"))
    dockerfile = text if is_inline else folder / "Dockerfile"
    request = publisher.BuildRequest(
        str(folder), dockerfile, ["--tag=web"], "", {}, [folder / "keys"]
    )
    async with publisher.build(builder, request, "localhost/web") as built:
        with tarfile.open(
            fileobj=built.archive.open(built.archive.images[0].layers[0][1])
        ) as layer:
            names = {member.name for member in layer if member.isfile()}
    # BuildKit copies a Dockerfile that had to be added to its archive.
    names -= (
        {".holdfast.Dockerfile", ".dockerignore"} if is_inline and builder == "docker" else set()
    )
    assert names == {"Dockerfile", "build.env", "page"}
    assert sorted(folder.rglob("*")) == before


@pytest.mark.parametrize("image_format", ["oci", "docker"])
async def test_buildah_does_not_export_the_layers_that_the_cluster_has(
    image_format, folder, tmp_path
):
    async def saved(*known):
        async def find_known(layers):
            return layers & set(known)

        (tmp_path / "image.tar").unlink(missing_ok=True)
        _, path = await builders.save(
            "buildah", tmp_path, "web", for_import=False, find_known=find_known
        )
        with open_archive(path) as archive:
            (image,) = archive.images
            return image.config, {digest: archive.size(file) for digest, file in image.layers}

    (folder / "start").write_text("one")
    flags = f"--format={image_format}", "--tag=web", str(folder)
    await builders.run([*builders.build_arguments("buildah", tmp_path), *flags])
    config, (ballast, start) = await saved()
    same_config, sizes = await saved(ballast)
    assert same_config == config
    assert (bool(sizes[ballast]), bool(sizes[start])) == (False, True)


def test_a_dockerfile_needs_no_layers(mixed, builder, folder):
    build = {"dockerfile_inline": 'FROM scratch\nCMD ["/mounted/start"]\n'}
    spec = up(mixed, folder, f"empty-{builder}", f"--builder={builder}", build=build)
    assert spec["containers"][0]["image"]


def test_a_build_stands_only_for_the_image_name_that_it_was_made_for(mixed, folder):
    def image(*flags, **keys):
        return up(mixed, folder, "renamed", *flags, **keys)["containers"][0]["image"]

    (folder / "start").write_text("one")
    built = image()
    assert image("--no-build") == built
    assert image("--no-build", image="web:1") == "web:1"
    assert image(image="web:1") == "web:1"
    assert image("--build", image="web:1") == image("--no-build", image="web:1") == built
    (folder / "start").write_text("second")
    assert image(image="web:2") == "web:2"  # A simulated node can pull everything.
    assert image("--build", image="web:2") not in (built, "web:2")
    assert image("--no-build", image="web:2", pull_policy="always") == "web:2"


def test_up_takes_what_compose_build_has_built_until_a_later_build(mixed, folder):
    def image(*flags):
        return up(mixed, folder, "prepared", *flags)["containers"][0]["image"]

    (folder / "start").write_text("one")
    first = image()
    (folder / "start").write_text("second")
    built = mixed.invoke("compose", "-p", "prepared", "-f", str(folder / "compose.yaml"), "build")
    assert "Image prepared-web Built" in built.err
    (folder / "start").write_text("one")
    assert image() == built.out.split()[0] != first
    assert image("--build") == image() == first


async def settings_of(builder, folder, text, **fields):
    request = publisher.BuildRequest(str(folder), text, [], "", **fields)
    async with publisher.build(builder, request, "localhost/web") as built:
        return built.image, json.loads(built.archive.images[0].config)["config"]


async def test_a_health_check_is_inherited_from_a_short_name_or_another_build(builder, folder):
    (folder / "start").write_text("one")
    base = "FROM scratch\nCOPY start /\nHEALTHCHECK CMD up\n"
    await settings_of(builder, folder, base, tags=["base"])
    _, settings = await settings_of(builder, folder, "FROM base\nENV A=1\n", tags=["web"])
    assert settings["Healthcheck"]["Test"] == ["CMD-SHELL", "up"]
    if builder != "docker":  # The classic builder has no named contexts.
        fields = {"built_contexts": {"common": "base"}, "pulls": True}
        assert (await settings_of(builder, folder, "FROM common\nENV A=1\n", **fields))[1][
            "Healthcheck"
        ]


async def test_an_image_in_ocis_format_stays_the_same_until_it_would_lose_something(folder):
    text = "FROM scratch\nCOPY ballast /\n"
    (folder / "Dockerfile").write_text(text)
    earlier = ["buildah", "build", "--layers", "--quiet", "--format=oci", "--tag=web", str(folder)]
    image_id = await builders.ask(earlier)
    image, _ = await settings_of("buildah", folder, text, tags=["web"])
    assert image == f"localhost/web:{image_id.split()[-1][:12]}"
    _, settings = await settings_of("buildah", folder, f'{text}SHELL ["/sh"]\n', tags=["web"])
    assert settings["Shell"] == ["/sh"]


async def test_buildah_refuses_a_frontend_that_it_would_ignore(folder):
    with pytest.raises(
        ApiError, match="cannot build with # syntax=acme/own: pass --builder docker"
    ):
        await settings_of("buildah", folder, "# syntax=acme/own\nFROM scratch\nCOPY ballast /\n")
