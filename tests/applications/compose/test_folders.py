"""Test what the bind mounts of a project become in `deploy`, release after release."""

from __future__ import annotations

import os
import shutil
import stat
import subprocess
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from holdfast.api.applications.v1.applications_pb2 import ApplicationSpec
from holdfast.api.errors import ApiError
from holdfast.applications.commands.images import folder_archives
from holdfast.applications.compose import folders
from holdfast.applications.compose.description import DescribeOptions
from holdfast.applications.compose.folders import PackedFolder
from holdfast.applications.model import names
from holdfast.cli.features.images.archives import open_archive
from tests.applications.compose import compiling

LARGE = "x" * 200_000
PEM = "-----BEGIN PRIVATE KEY-----"


class Releases:
    """The releases of the project "p", which may come from any directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.spec = ApplicationSpec()
        self.claims: set[str] = set()
        self.packed: dict[str, PackedFolder] = {}
        self.warnings = ""
        self.objects: Mapping[tuple[str, str], Any] = {}
        directory.mkdir()

    def write(self, files: Mapping[str, str]) -> None:
        for name, text in files.items():
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text(text)

    def move_to_a_clone(self, *, with_files: bool = False) -> None:
        original, self.directory = self.directory, self.directory.with_name("clone")
        if with_files:
            shutil.copytree(original, self.directory, copy_function=shutil.copyfile)
        else:
            self.directory.mkdir()

    def deploy(self, options: Any = None, **mounts: list[Any]) -> dict[str, str]:
        """Return what each service has at each path, by SERVICE:PATH."""
        compiling.write(self.directory, {name: {"volumes": each} for name, each in mounts.items()})
        settings = DescribeOptions(previous=self.spec, claims=self.claims, pack=self.pack)
        result = compiling.project(self.directory, settings._replace(**options or {}))
        self.spec, self.objects = result.description.spec, result.objects
        self.warnings = "\n".join(result.warnings)
        self.claims |= {name for kind, name in result.objects if kind == names.CLAIM}
        return {
            f"{service.name}:{mount.path}": self._show(mount)
            for service in self.spec.services
            for mount in service.mounts
        }

    def track(self) -> None:
        for command in (["init", "--quiet"], ["add", "."]):
            subprocess.run(["git", *command], cwd=self.directory, check=True, capture_output=True)

    def modes(self) -> list[int]:
        return [file.mode for mount in self.spec.services[0].mounts for file in mount.files]

    def seed(self) -> PackedFolder:
        (image,) = (volume.seed for volume in self.spec.volumes if volume.seed)
        return self.packed[image]

    def pack(self, folder: PackedFolder) -> str:
        image = f"{names.PUSHED_IMAGE_PREFIX}{folder.name}:{folder.tag}"
        self.packed[image] = folder
        return image

    def _show(self, mount: Any) -> str:
        if mount.files:
            return " ".join(["secret", *(each.path for each in mount.files)]).strip()
        if image := mount.source.image.reference:
            return " ".join(["image", *(e.path for e in self.packed[image].entries[1:])])
        (volume,) = (each for each in self.spec.volumes if each.name == mount.volume)
        place = volume.hostPath.path or f"{volume.name}/{mount.subPath}".rstrip("/")
        return place + " ro" * mount.readOnly


@pytest.fixture
def releases(tmp_path: Path) -> Releases:
    return Releases(tmp_path / "server")


ONE_MACHINE = {"shares_files": True}


@pytest.mark.parametrize(
    ("files", "mount", "expected"),
    [
        ({"d/a": "text"}, "./d:/d:ro", "secret a"),
        ({"d/a": LARGE, "d/.git/HEAD": ""}, "./d:/d:ro", "image a"),
        ({"d": "text"}, "./d:/d:ro", "secret"),
        ({"d": LARGE}, "./d:/d:ro", "image"),
        ({}, "./d:/d:ro", "secret .keep"),
        ({}, "./d:/d", "p-bind-d"),
        ({"d/.gitkeep": ""}, "./d:/d", "p-bind-d"),
        ({"d/logs/.gitignore": "*"}, "./d:/d", "p-folder-d/files"),
        ({"d/a": "text"}, "./d:/d:rw", "p-folder-d/files"),
        ({"d/a": LARGE}, "./d:/d:rw", "p-folder-d/files"),
        ({"d": ""}, "./d:/d:rw", "p-folder-d/files"),
        ({}, "/srv/d:/d", "/srv/d"),
    ],
)
def test_a_path_in_the_project_is_never_a_path_of_the_node(
    releases: Releases, files: dict[str, str], mount: str, expected: str
) -> None:
    releases.write(files)
    assert releases.deploy(web=[mount]) == {"web:/d": expected}
    objects = releases.objects
    releases.move_to_a_clone(with_files=True)
    assert releases.deploy(web=[mount]) == {"web:/d": expected}
    assert releases.objects == objects
    assert "not deployed" not in releases.warnings


@pytest.mark.parametrize("file", ["d", "d/a"])
def test_files_without_a_mode_are_refused_with_both_lines(releases: Releases, file: str) -> None:
    releases.write({file: "text"})
    with pytest.raises(ApiError, match=r"web\.volumes: .* `\./d:/x:ro` .* or `\./d:/x:rw`"):
        releases.deploy(web=["./d:/x"])
    releases.deploy(web=["./d:/x:ro"])
    with pytest.raises(ApiError, match=r"`\./d:/x:rw`"):
        releases.deploy(web=["./d:/x"])


def test_a_changed_folder_without_a_mode_is_refused(releases: Releases) -> None:
    releases.write({"d/a": "one"})
    mounts = releases.deploy(web=["./d:/d:rw"])
    assert releases.deploy(web=["./d:/d"]) == mounts
    releases.write({"d/a": "two"})
    with pytest.raises(ApiError, match=r"has changes.* `\./d:/d:ro` .*--allow-detach.*:rw`"):
        releases.deploy(web=["./d:/d"])
    os.truncate(releases.directory / "d/a", folders.BYTES_MAX + 1)
    with pytest.raises(ApiError, match="has changed, and has more than"):
        releases.deploy(web=["./d:/d"])


def test_another_clone_s_files_for_a_node_s_folder_need_a_mode(releases: Releases) -> None:
    releases.write({"d/a": "one"})
    mounts = releases.deploy(ONE_MACHINE, web=["./d:/d"])
    assert releases.deploy(web=["./d:/d"]) == mounts
    releases.move_to_a_clone(with_files=True)
    with pytest.raises(ApiError, match="the files here would not be deployed"):
        releases.deploy(web=["./d:/d"])
    assert releases.deploy(web=["./d:/d:rw"]) == mounts


@pytest.mark.parametrize("file", ["d", "d/rows"])
def test_data_that_git_does_not_track_seeds_only_on_request(releases: Releases, file: str) -> None:
    releases.write({".gitignore": "d"})
    releases.track()
    releases.write({file: "for development"})
    with pytest.raises(ApiError, match=r"which Git does not track\. .*--bind-mounts copy"):
        releases.deploy(web=["./d:/d:rw"])
    mounts = releases.deploy({"leaves_nodes": True}, web=["./d:/d:rw"])
    assert releases.deploy(web=["./d:/d:rw"]) == mounts == {"web:/d": "p-folder-d/files"}


@pytest.mark.parametrize("mode", ["ro", "rw"])
def test_a_umask_does_not_change_a_release(tmp_path: Path, mode: str) -> None:
    clones = [Releases(tmp_path / "open"), Releases(tmp_path / "closed")]
    for clone, permissions in zip(clones, (0o644, 0o600), strict=True):
        clone.write({"d/tokens.py": "text"})
        (clone.directory / "d/tokens.py").chmod(permissions)
        clone.track()
        clone.deploy(web=[f"./d:/d:{mode}"])
    assert clones[0].objects == clones[1].objects


def test_a_relative_path_out_of_the_project_is_not_the_node_s(releases: Releases) -> None:
    with pytest.raises(ApiError, match="shared is outside the project, so its files would not be"):
        releases.deploy(web=["../shared:/d:ro"])
    mounts = releases.deploy(ONE_MACHINE, web=["../shared:/d:ro"])
    assert releases.deploy(web=["../shared:/d:ro"]) == mounts


@pytest.mark.parametrize(
    ("mount", "name", "text"),
    [("./d:/d:ro", "d", PEM), ("./d:/d:ro", "d/a.pem", PEM), ("./d:/d:ro", "d/keyfile", "text")],
)
def test_a_private_key_keeps_its_mode(releases: Releases, mount: str, name: str, text: str) -> None:
    releases.write({name: text})
    (releases.directory / name).chmod(0o600)
    releases.deploy(web=[mount])
    assert releases.modes() == [0o600]
    assert "the mode 0600, so other users cannot read it" in releases.warnings
    releases.deploy(web=[mount])
    assert (releases.modes(), releases.warnings) == ([0o600], "")
    releases.move_to_a_clone(with_files=True)
    (releases.directory / name).chmod(0o644)
    with pytest.raises(ApiError, match="0644 here, but is private in the running release"):
        releases.deploy(web=[mount])


def test_a_mode_that_other_clones_lack_is_refused(releases: Releases) -> None:
    releases.write({"a.key": PEM})
    (releases.directory / "a.key").chmod(0o600)
    releases.track()
    with pytest.raises(ApiError, match=r"which Git does not record.* under `secrets`"):
        releases.deploy(web=["./a.key:/a.key:ro"])


def test_a_key_in_a_large_folder_needs_a_mount_of_its_own(releases: Releases) -> None:
    releases.write({"d/a": LARGE, "d/a.key": PEM})
    (releases.directory / "d/a.key").chmod(0o400)
    with pytest.raises(ApiError, match=r"has the key a\.key with the mode 0400, which this folder"):
        releases.deploy(web=["./d:/d:ro"])
    releases.deploy(web=["./d:/d:ro", "./d/a.key:/d/a.key:ro"])
    assert releases.modes() == [0o400]


def test_mounts_of_an_earlier_version_stay_as_they_are(releases: Releases) -> None:
    releases.write({"a.key": PEM, "conf": "", "token": ""})
    service = {"user": "7", "volumes": ["./a.key:/a.key:ro", "./conf:/conf:ro", "./pg:/pg"]}
    secrets = {"token": {"file": "token"}}
    compiling.write(releases.directory, {"web": service | {"secrets": ["token"]}}, secrets=secrets)
    options = DescribeOptions(pack=releases.pack)
    earlier = compiling.project(releases.directory, options).description
    for mount in earlier.spec.services[0].mounts:
        mount.ClearField("exact")
    (releases.directory / "a.key").chmod(0o600)
    service["volumes"][1] = "./conf:/conf"
    service["secrets"] = [{"source": "token", "uid": "7", "mode": "0400"}]
    compiling.write(releases.directory, {"web": service}, secrets=secrets)
    options = options._replace(previous=earlier.spec, claims={"p-bind-pg"})
    result = compiling.project(releases.directory, options)
    assert (result.description, len(result.warnings)) == (earlier, 3)
    assert "initContainers" not in result.template()["spec"]


def test_only_a_change_of_the_files_changes_their_image(releases: Releases) -> None:
    releases.write({"d/a": LARGE})
    file, images = releases.directory / "d/a", []
    for change in (lambda: os.utime(file, (5, 5)), lambda: file.chmod(0o600), file.touch):
        change()
        releases.deploy(web=["./d:/d:ro"])
        images.append(releases.spec.services[0].mounts[0].source.image.reference)
    assert len(set(images)) == 1
    assert stat.S_IMODE(releases.packed[images[0]].entries[1].mode) == 0o644
    releases.write({"d/a": LARGE.upper()})
    releases.deploy(web=["./d:/d:ro"])
    assert releases.spec.services[0].mounts[0].source.image.reference != images[0]


def test_a_seed_is_fixed_and_later_changes_are_named(releases: Releases) -> None:
    releases.write({"d/a": "one"})
    releases.deploy(web=["./d:/d:rw"])
    objects = releases.objects
    releases.write({"d/a": "two"})
    releases.deploy(web=["./d:/d:rw"])
    assert releases.objects == objects
    assert "the changes in ./d are not deployed" in releases.warnings
    assert releases.deploy(web=["./d:/d:ro"]) == {"web:/d": "secret a"}


def test_a_clone_without_the_folder_keeps_its_volume(releases: Releases) -> None:
    releases.write({"d/a": "one"})
    mounts = releases.deploy(web=["./d:/d:rw"])
    releases.move_to_a_clone()
    assert (releases.deploy(web=["./d:/d"]), releases.warnings) == (mounts, "")
    assert releases.deploy(web=["./d:/d:ro"]) == {"web:/d": "p-folder-d/files ro"}


def test_a_volume_whose_release_was_taken_back_is_still_seeded(releases: Releases) -> None:
    releases.write({"d/a": "one"})
    releases.claims.add("p-folder-d")
    releases.deploy(web=["./d:/d:rw"])
    assert [each.path for each in releases.seed().entries] == ["", "a"]


@pytest.mark.parametrize("mount", ["./d:/d:ro", "./d:/d"])
def test_a_clone_without_a_deployed_file_is_refused(releases: Releases, mount: str) -> None:
    releases.write({"d": "text"})
    releases.deploy(web=["./d:/d:ro"])
    releases.move_to_a_clone()
    with pytest.raises(ApiError, match=r"web\.volumes: \./d does not exist here"):
        releases.deploy(web=[mount])


def test_nested_folders_are_the_same_files(releases: Releases) -> None:
    releases.write({"data/uploads/a": "", "data/conf/b": "", "data/c": ""})
    assert releases.deploy(
        web=["./data:/data:rw", "./data/conf:/data/conf:ro"],
        worker=["./data/uploads:/in", "./data/c:/c"],
        proxy=["./data/uploads:/www:ro", "./data/c:/c:ro"],
    ) == {
        "web:/data": "p-folder-data/files",
        "web:/data/conf": "secret b",
        "worker:/in": "p-folder-data/files/uploads",
        "worker:/c": "p-folder-data/files/c",
        "proxy:/www": "p-folder-data/files/uploads ro",
        "proxy:/c": "secret",
    }


def test_a_read_only_folder_shows_the_writable_one_inside_it(releases: Releases) -> None:
    releases.write({"public/index": "", "public/uploads/a": LARGE})
    mounts = {"proxy": ["./public:/www:ro"], "web": ["./public/uploads:/uploads:rw"]}
    expected = {
        "proxy:/www": "secret index uploads/.keep",
        "proxy:/www/uploads": "p-folder-public-uploads/files ro",
    }
    assert releases.deploy({"services": ["proxy"]}, **mounts) == expected


def test_a_new_outer_folder_keeps_the_data_of_an_inner_one(releases: Releases) -> None:
    releases.deploy(web=["./data/uploads:/data/uploads"])
    expected = {"web:/data": "p-folder-data/files", "web:/data/uploads": "p-bind-data-uploads"}
    for _ in range(2):
        assert releases.deploy(web=["./data:/data"]) == expected
    assert releases.deploy(web=["./data/logs:/logs"]) == {"web:/logs": "p-folder-data/files/logs"}


def test_folders_that_had_separate_claims_keep_them(releases: Releases) -> None:
    mounts = {"web": ["./data:/data"], "worker": ["./data/uploads:/in"]}
    separate = releases.deploy({"pack": None}, **mounts)
    assert separate == {"web:/data": "p-bind-data", "worker:/in": "p-bind-data-uploads"}
    assert releases.deploy(**mounts) == releases.deploy(ONE_MACHINE, **mounts) == separate


@pytest.mark.parametrize("is_migrated", [False, True])
def test_data_on_a_node_stays_there_from_any_machine(
    releases: Releases, *, is_migrated: bool
) -> None:
    releases.write({"conf": "text"})
    path = f"{releases.directory}/data"
    assert releases.deploy(ONE_MACHINE, db=["./data:/d", "./conf:/c:ro"])["db:/d"] == path
    if is_migrated:
        for volume in releases.spec.volumes:
            volume.ClearField("folder")
    releases.move_to_a_clone(with_files=True)
    assert releases.deploy(renamed=["./data:/d", "./conf:/c:ro"], new=["./data/x:/x"]) == {
        "renamed:/d": path,
        "renamed:/c": "secret",
        "new:/x": f"{path}/x",
    }
    assert f"./data stays the node's {path}" in releases.warnings
    for _ in range(2):
        assert releases.deploy(copier=["./data:/old:ro"]) == {"copier:/old": f"{path} ro"}


def test_files_that_only_the_node_has_stay_mounted(releases: Releases) -> None:
    mounts = releases.deploy(ONE_MACHINE, web=["./certs:/certs:ro"])
    releases.move_to_a_clone()
    releases.write({"certs/.gitignore": "*"})
    assert releases.deploy(web=["./certs:/certs:ro"]) == mounts


def test_data_leaves_a_node_only_from_its_folder_and_at_rest(releases: Releases) -> None:
    releases.write({"data/rows": "1"})
    server, move = releases.directory, {"leaves_nodes": True}
    releases.deploy(ONE_MACHINE, db=["./data:/d"])
    with pytest.raises(ApiError, match="cannot move while a service writes to it"):
        releases.deploy(move | {"host_paths": {f"{server}/data": True}}, db=["./data:/d"])
    releases.move_to_a_clone()
    with pytest.raises(ApiError, match=f"has its data in the node's {server}/data"):
        releases.deploy(move, db=["./data:/d"])
    releases.directory = server
    assert releases.deploy(move, db=["./data:/d"]) == {"db:/d": "p-folder-data/files"}
    assert releases.deploy(ONE_MACHINE, db=["./data:/d"]) == {"db:/d": "p-folder-data/files"}


def test_no_link_is_followed_out_of_the_project(releases: Releases, tmp_path: Path) -> None:
    (tmp_path / "private").write_text("text")
    releases.write({"d/a": ""})
    (releases.directory / "d/out").symlink_to(tmp_path)
    (releases.directory / "alias").symlink_to("d")
    assert releases.deploy(web=["./alias:/d:ro"]) == {"web:/d": "image a out"}
    for mount in ("./d/out:/x:ro", "./d/out/private:/x:ro", "./d/out:/x"):
        with pytest.raises(ApiError, match="is a link out of the project"):
            releases.deploy(web=[mount])
    with pytest.raises(ApiError, match=r"a writable mount must name \./d"):
        releases.deploy(web=["./alias:/x"])


def test_the_commands_own_secrets_need_a_mount_of_their_own(releases: Releases) -> None:
    releases.write({".env": "A=b", "code": "", ".git/config": ""})
    private = {"private_files": [f"{releases.directory}/.env"]}
    assert releases.deploy(private, web=[".:/app:ro"]) == {"web:/app": "secret code compose.yaml"}
    assert "is deployed without .env" in releases.warnings
    mounts = releases.deploy(private, web=[".:/app:rw", "./.env:/app/.env:ro"])
    assert mounts == {"web:/app": "p-folder/files", "web:/app/.env": "secret"}
    assert [each.path for each in releases.seed().entries] == ["", "code", "compose.yaml"]


def test_a_folder_over_the_limit_is_refused(releases: Releases) -> None:
    releases.write({"d/a": ""})
    os.truncate(releases.directory / "d/a", folders.BYTES_MAX + 1)
    with pytest.raises(ApiError, match=r"\./d has more than 2(\.0)? GiB; copy it into a named"):
        releases.deploy(web=["./d:/d"])


def test_an_archive_has_the_files_that_its_tag_stands_for(
    releases: Releases, tmp_path: Path
) -> None:
    releases.write({"d/open/a": "text", "d/closed/b": ""})
    for name, mode in {"": 0o755, "open": 0o755, "closed": 0o700, "open/a": 0o640}.items():
        (releases.directory / "d" / name).chmod(mode)
    (releases.directory / "d/link").symlink_to("/etc/passwd")
    releases.deploy(web=["./d:/d:rw"])
    path, platforms = tmp_path / "image.tar", ["linux/amd64", "linux/arm64"]
    folder_archives.write_archive(releases.seed(), "x:1", platforms, path)
    with open_archive(path) as archive:
        assert [image.platform for image in archive.images] == platforms
        with tarfile.open(fileobj=archive.open(archive.images[0].layers[0][1])) as layer:
            members = {each.name: each for each in layer}
    modes = [members[f"files{name}"].mode for name in ("", "/open", "/closed", "/open/a")]
    assert modes == [0o777, 0o777, 0o700, 0o640]
    assert (members["files/link"].linkname, members["files/open/a"].size) == ("/etc/passwd", 4)
    releases.write({"d/open/a": "more"})
    with pytest.raises(ApiError, match="open/a has changed meanwhile"):
        folder_archives.write_archive(releases.seed(), "x:1", platforms, path)
