"""Test the log archive and its search on real files."""

from __future__ import annotations

import io
import stat
import time
from pathlib import Path

import pytest
import zstandard

from holdfast.api.log_files import log_retention
from holdfast.api.log_files.log_retention import ArchiveBudget, ArchivedFile
from holdfast.api.rpc.v1 import log_search_pb2 as wire
from holdfast.node.features.log_search.search import NodeSearch
from holdfast.node.logs import segments
from holdfast.node.logs.archive import LogArchive, LoggedPod
from holdfast.node.logs.matching import LineMatcher

START_S = 1_700_000_000
WEB = LoggedPod("shop", "web-5d-a", "u1", 100, 7, {"pod-template-hash": "5d"}, "ReplicaSet/web-5d")
DB = LoggedPod("shop", "db-0", "u2", 100, 9, {"app": "db"}, "StatefulSet/db")


def record(second: int, text: str, tag: str = "stdout F") -> bytes:
    stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(START_S + second))
    return f"{stamp}.5Z {tag} {text}\n".encode()


class Node:
    def __init__(self, data: Path) -> None:
        self.data = data
        self.archive = LogArchive(data, ArchiveBudget())

    def write(self, pod: LoggedPod, *records: bytes, name: str = "0.log") -> Path:
        path = self.data / "logs" / pod.directory / "main" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        self.archive.register([pod])
        with path.open("ab") as file:
            file.write(b"".join(records))
        return path

    def delete(self, pod: LoggedPod) -> None:
        self.archive.keep_pod(self.data / "logs" / pod.directory)

    def search(self, query: dict | None = None, **fields) -> NodeSearch:
        request = wire.LogSearchRequest(**{"namespace": "shop", **fields})
        return NodeSearch(self.archive, wire.NodeLogSearch(request=request, **query or {}))


def texts(search: NodeSearch) -> list[str]:
    return [line.text.decode() for batch in search.next_pass([]) for line in batch.lines]


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("stdout", ["to stdout"]),
        ("2023", []),
        ("^a", ["a^b", "ab"]),
        (r"\Aab\z", ["ab"]),
        ("b$", ["a^b", "ab"]),
        ("^$", [""]),
        (r"a\^b", ["a^b"]),
        (r"\Qa^b\E", ["a^b"]),
        ("a[^b]", ["a^b"]),
        (r"^\p{^L}", []),
        (r"b\s", []),
        ("x*", ["to stdout", "a^b", "", "ab"]),
    ],
)
def test_patterns_match_only_the_text(pattern, expected):
    block = b"".join(record(0, text) for text in ("to stdout", "a^b", "", "ab"))
    matches = LineMatcher(pattern, ignore_case=False).matches(block)
    assert [text.decode() for _, text, _ in matches] == expected


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [("^error: disk", [1]), ("disk", [0, 1, 3]), ("31m", []), (r"\x1b\[31m", [1]), ("ok$", [3])],
)
def test_a_pattern_matches_what_a_terminal_shows(pattern, expected):
    lines = ["disk", "\x1b[31merror\x1b[0m: disk", "\x1b[0m", "disk \x1b[1;32mok\x1b[m"]
    matches = LineMatcher(pattern, ignore_case=False).matches(
        b"".join(map(record, range(4), lines))
    )
    assert [text.decode() for _, text, _ in matches] == [lines[index] for index in expected]


def test_deleted_pods_are_found_after_a_restart(node):
    original = node.write(WEB, record(1, "one"), record(3, "three")).read_bytes()
    node.write(DB, record(2, "two"))
    node.delete(WEB)
    node.archive = LogArchive(node.data, ArchiveBudget())
    assert texts(node.search()) == ["one", "two", "three"]
    node.archive.maintain(time.time())
    (path,) = node.data.glob("log-archive/*/main/*")
    assert (
        zstandard.ZstdDecompressor().stream_reader(io.BytesIO(path.read_bytes())).readall()
        == original
    )
    assert stat.S_IMODE((node.data / "log-archive").stat().st_mode) == 0o700
    assert texts(node.search({"owners": ["Deployment/web"]})) == ["one", "three"]
    assert texts(node.search({"owners": ["Deployment/we"]})) == []
    assert texts(node.search(label_selector="app=db")) == ["two"]
    assert texts(node.search(resource="pods", name="db-0")) == ["two"]
    assert texts(node.search(pattern="T", ignore_case=True)) == ["two", "three"]
    assert texts(node.search(namespace="other")) == []
    recreated = {"namespace_created_s": 100, "namespace_created_revision": 8}
    assert texts(node.search(recreated)) == ["two"]
    resumed = {"resume_after_ns": {"web-5d-a/main": (START_S + 1) * 10**9 + 5 * 10**8}}
    assert texts(node.search(resumed)) == ["two", "three"]


@pytest.mark.parametrize("is_compressed", [False, True])
def test_time_ranges_and_tails_span_blocks(node, is_compressed):
    lines = [f"{number} {'x' * 500}" for number in range(2000)]
    node.write(WEB, *(record(number, line) for number, line in enumerate(lines)))
    if is_compressed:
        node.delete(WEB)
        node.archive.maintain(time.time())
    assert texts(node.search()) == lines
    assert (
        texts(node.search(since_time=START_S + 700, until_time=START_S + 1400)) == lines[700:1400]
    )
    assert texts(node.search(tail_lines=600)) == lines[-600:]
    assert texts(node.search(tail_lines=2, pattern="^1.0 ")) == [lines[180], lines[190]]
    assert texts(node.search(tail_lines=0)) == []


def test_split_lines_are_rejoined_across_files(node):
    node.write(WEB, record(1, "time", "stdout P"), record(2, "err", "stderr F"), name="0.log.1")
    node.write(WEB, record(3, "out"), record(4, "no newline", "stdout P"))
    node.write(WEB, record(5, "next run"), name="1.log")
    assert texts(node.search()) == ["err", "timeout", "no newline", "next run"]
    assert texts(node.search(pattern="timeout")) == ["timeout"]


def test_following_survives_rotation_deletion_and_compression(node):
    path = node.write(WEB, record(1, "a"), record(2, "b")[:30])
    search = node.search(follow=True)
    assert texts(search) == ["a"]
    node.write(WEB, record(2, "b")[30:])
    path.rename(path.with_name("0.log.1"))
    node.write(WEB, record(3, "c"))
    node.write(DB, record(4, "new pod"))
    assert texts(search) == ["b", "c", "new pod"]
    node.write(WEB, record(5, "last"))
    node.delete(WEB)
    node.archive.maintain(time.time())
    assert texts(search) == ["last"]
    assert texts(search) == []


def test_a_crash_during_compression_repeats_no_line(node):
    node.write(WEB, record(1, "once"))
    node.delete(WEB)
    (segment,) = node.archive.list_segments(WEB, "main")
    segments.compress(segment, lambda: False)
    segment.path.with_suffix(".tmp").write_bytes(b"torn")
    assert texts(node.search()) == ["once"]
    node.archive.maintain(time.time())
    assert [path.suffix for path in segment.path.parent.iterdir()] == [".zst"]


def test_a_damaged_file_is_reported_and_hides_no_other(node):
    node.write(WEB, record(1, "lost"))
    node.write(DB, record(2, "kept"))
    node.delete(WEB)
    node.archive.maintain(time.time())
    (path,) = node.data.glob("log-archive/*/main/*.zst")
    path.write_bytes(path.read_bytes()[:-3])
    batches = list(node.search().next_pass([]))
    assert [line.text for batch in batches for line in batch.lines] == [b"kept"]
    assert batches[-1].problem == "cannot read a log of web-5d-a/main: the file is damaged"


def test_a_pod_is_deleted_although_archiving_fails(node):
    (node.data / "log-archive").write_text("not a directory")
    path = node.write(WEB, record(1, "a"))
    node.delete(WEB)
    assert not path.parent.parent.exists()


@pytest.mark.parametrize("cause", ["age", "disk pressure", "disabled"])
def test_nothing_remains_of_dropped_logs(node, cause):
    node.write(WEB, record(1, "a"))
    node.delete(WEB)
    if cause == "age":
        node.archive.maintain(time.time() + ArchiveBudget().age_s + 60)
    elif cause == "disk pressure":
        node.archive.clear()
    else:
        LogArchive(node.data, ArchiveBudget(0)).maintain(time.time())
    assert not list(node.data.glob("log-archive/*"))


def test_a_chatty_workload_displaces_only_its_own_logs():
    def file(written_at, namespace, workload):
        return ArchivedFile(written_at, Path(str(written_at)), 1 << 20, namespace, workload)

    quiet = [file(1, "a", "quiet"), file(2, "b", "other")]
    chatty = [file(written_at, "a", "chatty") for written_at in range(10, 20)]
    excess = log_retention.select_excess(quiet + chatty, ArchiveBudget(5 << 20), 20)
    assert excess == [entry.path for entry in chatty[:7]]
