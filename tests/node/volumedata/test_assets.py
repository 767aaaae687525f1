"""Updates of assets, on real directories."""

import errno
import os
import shutil
from pathlib import Path

import pytest

from holdfast.node.features.images.inspection import describe_folders
from holdfast.node.volumedata import assets, fills, image_folders, inodes
from holdfast.node.volumedata.tree_copies import TreeCopier


def write(top: Path, files: dict[str, str]) -> None:
    """A text that begins with "->" makes a symlink."""
    top.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        if text.startswith("->"):
            (top / name).symlink_to(text[2:])
        else:
            (top / name).write_text(text)
            os.utime(top / name, (0, 0))


def files_in(top: Path) -> dict[str, str]:
    return {
        str(path.relative_to(top)): f"->{path.readlink()}"
        if path.is_symlink()
        else path.read_text()
        for path in top.rglob("*")
        if path.is_symlink() or path.is_file()
    }


class Site:
    """A volume, and the images that it has been updated from."""

    def __init__(self, top: Path) -> None:
        self.top, self.volume, self.images = top, top / "volume", list[Path]()
        self.volume.mkdir()

    def image(self, files: dict[str, str]) -> image_folders.FolderListing:
        self.images.append(self.top / f"image-{len(self.images)}")
        write(self.images[-1] / "public", files)
        return image_folders.read(self.images[-1], "/public")

    def release(self, files: dict[str, str], **options) -> list[str]:
        options.setdefault("kept", [image_folders.read(i, "/public") for i in self.images[-1:]])
        self.image(files)
        return self.update(**options)

    def update(self, copier: TreeCopier | None = None, **options) -> list[str]:
        with inodes.opened(self.volume, os.O_DIRECTORY) as volume:
            root = self.images[-1]
            return assets.update(copier or TreeCopier(), root, "/public", volume, **options)

    @property
    def files(self) -> dict[str, str]:
        return files_in(self.volume)


@pytest.fixture
def site(tmp_path: Path) -> Site:
    return Site(tmp_path)


def test_a_volume_has_the_files_of_two_releases(site: Site):
    for number in "123":
        assert not site.release(
            {f"v{number}/app.js": number, "app.css": number, "l": "->v" + number}
        )
    assert site.files == {"v2/app.js": "2", "v3/app.js": "3", "app.css": "3", "l": "->v3"}
    assert {path.name for path in site.volume.iterdir()} == {"v2", "v3", "app.css", "l"}


def test_a_reader_keeps_the_whole_old_file_and_a_cache_sees_a_change(site: Site):
    site.release({"app.css": "one", "same.css": "same"})
    seconds, same = [0], (site.volume / "same.css").stat()
    with (site.volume / "app.css").open() as reader:
        for text in ("two", "one"):
            site.release({"app.css": text, "same.css": "same"})
            seconds.append(int((site.volume / "app.css").stat().st_mtime))
        assert reader.read() == "one"
    assert seconds == sorted({*seconds})
    assert os.path.samestat(same, (site.volume / "same.css").stat())


def test_what_a_program_wrote_stays(site: Site):
    site.release({"sitemap.xml": "empty", "old/logo.png": "logo", "old/edited": "1"})
    (site.volume / "sitemap.xml").write_text("generated")
    (site.volume / "old/edited").write_text("2")
    shutil.copy2(site.volume / "old/logo.png", site.volume / "old/avatar.png")
    write(site.volume, {"robots.txt": "own"})
    own = {name: text for name, text in site.files.items() if name != "old/logo.png"}
    for _ in range(2):
        taken = site.release({"sitemap.xml": "new", "robots.txt": "new"})
        assert taken == ["robots.txt", "sitemap.xml"]
    assert site.files == own


def test_no_link_leads_out_of_the_volume(site: Site):
    outside = site.top / "outside"
    write(outside, {"app.css": "1", "gone.css": "1"})
    site.release({"css/app.css": "1", "css/gone.css": "1", "file": "1"})
    shutil.rmtree(site.volume / "css")
    (site.volume / "file").unlink()
    planted = {"css": f"->{outside}", "storage": "->../outside", "file": "->../outside/app.css"}
    write(site.volume, planted)
    os.mkfifo(site.volume / "pipe")
    new = {"css/app.css": "2", "storage/a/new": "2", "file": "2", "pipe": "2"}
    for _ in range(2):
        assert site.release(new) == ["css", "file", "pipe", "storage"]
    assert (site.files, files_in(outside)) == (planted, {"app.css": "1", "gone.css": "1"})


def test_an_entry_can_change_its_type(site: Site):
    first, second = {"a": "1", "b/c/d": "1", "l": "->b"}, {"a/x": "2", "b": "->a", "l/y": "2"}
    for files in (first, second, first):
        assert not site.release(files)
        assert site.files == files


def test_a_new_mode_in_the_image_arrives_and_a_programs_mode_stays(site: Site):
    site.release({"a": "1", "b": "1"})
    (site.volume / "b").chmod(0o666)
    (site.images[-1] / "public/a").chmod(0o444)
    site.update()
    assert [(site.volume / name).stat().st_mode & 0o777 for name in "ab"] == [0o444, 0o666]


def test_earlier_images_show_what_a_volume_without_a_record_has_from_them(site: Site):
    first = {"app.css": "1", "js/1.js": "1"}
    write(site.volume, first | {"js/own.js": "own"})
    older, _ = site.image(first), site.image({"app.css": "2", "js/2.js": "2"})
    assert not site.release({"app.css": "3"}, older=[older])
    assert site.files == {"app.css": "3", "js/own.js": "own"}


def test_the_record_suffices_in_a_copy_and_nothing_goes_while_a_kept_image_is_unknown(site: Site):
    site.release({"app.css": "1", "1.js": "1"})
    site.volume = shutil.copytree(site.volume, site.top / "moved")
    site.release({"app.css": "2"}, kept=[None])
    assert site.files == {"app.css": "2", "1.js": "1"}
    site.release({"app.css": "3"})
    assert site.files == {"app.css": "3"}


class Interrupted(TreeCopier):
    """Stops after some steps."""

    def __init__(self, steps: int) -> None:
        super().__init__()
        self.steps = steps

    def check(self, depth: int = 0) -> None:
        self.steps -= 1
        if self.steps < 0:
            self.stop.set()
        super().check(depth)


@pytest.mark.parametrize("steps", range(0, 44, 4))
def test_an_interrupted_update_leaves_no_page_without_its_script(site: Site, steps: int):
    first, second = {"index.html": "1.js", "1.js": "1"}, {"index.html": "z/2.js", "z/2.js": "2"}
    site.release(first)
    site.image(second)
    with inodes.ignoring(errno.ECANCELED):
        site.update(Interrupted(steps))
    assert site.files["index.html"] in site.files
    site.release(first)
    site.release(first)
    assert site.files == first


def test_two_updates_do_not_run_at_once(site: Site):
    site.release({"a": "1"})
    with inodes.opened(site.volume, os.O_DIRECTORY) as volume, fills.locked(volume):
        with pytest.raises(fills.VolumeBusyError):
            site.release({"a": "2"})
        assert site.files["a"] == "1"


def test_an_image_above_the_limit_changes_nothing(site: Site):
    site.release({"a": "1"})
    site.image({"a": "2", "huge": ""})
    os.truncate(site.images[-1] / "public/huge", image_folders.BYTES_MAX + 1)
    with pytest.raises(OSError, match="over 100,000 files or 4 GiB"):
        site.update()
    assert site.files == {"a": "1"}
    assert not describe_folders(site.images[-1], ["/public"], b"{}")


def test_a_folders_summary_ignores_placeholders_and_times(tmp_path: Path):
    write(tmp_path, {"a/x.css": "1", "b/x.css": "1", "b/.keep": "", "c/x.txt": "1"})
    write(tmp_path, {"uploads/app/.gitignore": "*"})
    os.utime(tmp_path / "b/x.css")
    paths, config = ["/a", "/b", "/c", "/uploads", "/none"], b'{"config": {"WorkingDir": "/c/d"}}'
    a, b, c, uploads, none = folders = describe_folders(tmp_path, paths, config)
    assert a.digest == b.digest != c.digest
    assert uploads.digest == none.digest == ""
    assert [each.path for each in folders if each.has_web_files] == ["/a", "/b"]
    assert [each.path for each in folders if each.has_program] == ["/c"]
