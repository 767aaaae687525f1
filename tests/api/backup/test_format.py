"""Test that backup files round-trip and that the reader detects every kind of corruption."""

from __future__ import annotations

import hashlib
import io
import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api import build_info, release
from holdfast.api.backup.format import FRAME_BYTES, MAGIC, BackupEncoder
from holdfast.api.backup.reader import BackupReader, CorruptBackupError, summarize
from holdfast.api.backup.v1.backup_pb2 import Authority, Header, Object

HEADER = Header(
    cluster_id="c1",
    revision=40,
    created_at_ms=1_800_000_000_000,
    version="1.2.3",
    authority=Authority(certificate_pem=b"certificate", key_pem=b"key"),
)
PODS = [
    Object(namespace="default", name=f"pod-{n}", revision=n + 1, created=1, value=b"v" * n)
    for n in range(5)
]
NODES = [Object(name="node-1", revision=9, created=9, value=b"\0\xff")]


def encode_backup(**resources: list[Object]) -> bytes:
    encoder = BackupEncoder()
    parts = [encoder.begin(HEADER)]
    for resource, objects in resources.items():
        parts += encoder.objects(resource, objects)
    return b"".join([*parts, encoder.end()])


FILE = encode_backup(nodes=NODES, pods=PODS)


def corruption_message(data: bytes) -> str:
    """Return the error message for a corrupt backup."""
    with pytest.raises(CorruptBackupError) as excinfo:
        summarize(io.BytesIO(data))
    return str(excinfo.value)


def test_backup_round_trips() -> None:
    reader = BackupReader(io.BytesIO(FILE))
    assert reader.header() == HEADER
    frames = [(frame.resource, list(frame.objects)) for frame in reader.frames()]
    assert frames == [("nodes", NODES), ("pods", PODS)]


def test_summary_of_a_backup() -> None:
    summary = summarize(io.BytesIO(FILE))
    assert summary.counts == {"nodes": 1, "pods": 5}
    assert (summary.objects, summary.bytes) == (6, len(FILE))
    assert summary.sha256 == hashlib.sha256(FILE).hexdigest()
    assert summary.header.cluster_id == "c1"
    assert "key" not in repr(summary), "the summary must not reveal the CA's private key"


def test_empty_backup_is_valid() -> None:
    assert summarize(io.BytesIO(encode_backup())).objects == 0


def test_objects_are_split_into_frames_of_bounded_size() -> None:
    objects = [Object(name=str(n), value=bytes(FRAME_BYTES // 3 + 1)) for n in range(10)]
    pieces = list(BackupEncoder().objects("pods", objects))
    assert len(pieces) == 4
    assert max(map(len, pieces)) < FRAME_BYTES * 4 // 3 + 1000
    assert summarize(io.BytesIO(encode_backup(pods=objects))).counts == {"pods": 10}


@given(st.integers(0, len(FILE) * 8 - 1))
def test_any_flipped_bit_is_detected(bit: int) -> None:
    data = bytearray(FILE)
    data[bit // 8] ^= 1 << bit % 8
    assert corruption_message(bytes(data))


@given(st.integers(0, len(FILE) - 1), st.integers(1, 255))
def test_any_changed_byte_is_detected(at: int, change: int) -> None:
    """The byte at the offset `at` is XORed with `change`."""
    data = bytearray(FILE)
    data[at] ^= change
    assert corruption_message(bytes(data))


def test_every_truncation_is_detected() -> None:
    for length in range(1, len(FILE)):
        text = corruption_message(FILE[:length])
        expected = "is not a Holdfast backup" if length < len(MAGIC) else "is cut off after"
        assert text.startswith(expected), (length, text)


@given(st.binary(min_size=1, max_size=50))
def test_trailing_data_is_detected(more: bytes) -> None:
    assert f"there is more data after its end at byte {len(FILE)}" in corruption_message(
        FILE + more
    )


@given(st.binary(max_size=200).filter(lambda data: not data.startswith(MAGIC)))
def test_file_that_is_not_a_backup_is_rejected(data: bytes) -> None:
    text = corruption_message(data)
    assert text == ("is not a Holdfast backup" if data else "is empty")


@given(st.binary(max_size=200))
def test_garbage_after_the_file_header_is_detected(data: bytes) -> None:
    assert corruption_message(FILE[:10] + data)


def test_reordered_or_missing_frames_are_detected() -> None:
    first, second = (next(BackupEncoder().objects(name, PODS)) for name in ("a", "b"))
    data = encode_backup(a=PODS, b=PODS)
    assert first + second in data
    assert "SHA-256" in corruption_message(data.replace(first + second, second + first))
    assert "has 5 of 10 objects" in corruption_message(data.replace(first, b""))


def test_newer_data_format_is_rejected() -> None:
    data = MAGIC + struct.pack("<H", 999) + FILE[10:]
    assert corruption_message(data) == (
        f"is a backup of format 999, and this program (holdfast {build_info.version()}) "
        f"knows formats 1 to {release.KNOWN}: use the program that wrote it"
    )


def test_corruption_error_gives_the_frame_offset() -> None:
    offset = FILE.index(b"pod-3")
    data = FILE[:offset] + b"P" + FILE[offset + 1 :]
    assert corruption_message(data).startswith("is damaged: the frame at byte ")
