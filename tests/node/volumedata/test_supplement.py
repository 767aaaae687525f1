"""What a snapshot's supplement lists and accepts, and which of its files are streamed."""

import pytest

from holdfast.api.rpc.v1.volume_files_pb2 import SnapshotSupplement, SupplementedFile
from holdfast.node.features.backups import extraction, supplement

MIB = 1 << 20


def test_ordinary_files_need_no_supplement(tmp_path):
    (tmp_path / "café").write_bytes(b"text" * 5000)
    (tmp_path / "hard").hardlink_to(tmp_path / "café")
    (tmp_path / "soft").symlink_to("café")
    assert supplement.scan(tmp_path) == (SnapshotSupplement(), True)


@pytest.mark.parametrize("paths", [[], [b""], [b"/a"], [b"a", b"../a"], [b"a/."], [b"a\0"]])
def test_a_path_that_is_not_in_the_volume_is_rejected(tmp_path, paths):
    listed = SnapshotSupplement(files=[SupplementedFile(paths=paths)])
    (tmp_path / supplement.FILE).write_bytes(listed.SerializeToString())
    with pytest.raises(OSError, match="/supplement/files is invalid"):
        supplement.load(tmp_path)


def test_the_files_with_the_largest_holes_are_streamed():
    def file(size_mib, hole_mib, links=1):
        sizes = {"size_bytes": size_mib * MIB, "hole_bytes": int(hole_mib * MIB)}
        return SupplementedFile(paths=[b"name"] * links, **sizes)

    nearly_all = extraction.STREAMED_PATHS_MAX - 1
    files = [file(2, 2), file(1000, 50), file(9, 9, nearly_all), file(3, 3), file(1, 0.5)]
    assert list(extraction.choose_streamed(files)) == [2, 3]
