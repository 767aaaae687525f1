"""Test how gRPC requests, timeouts, statuses and metadata are encoded in HTTP/2 headers."""

from __future__ import annotations

import math

import pytest
from hypothesis import given
from hypothesis import strategies as st

from holdfast.api.transport import metadata
from holdfast.api.transport.http2.fields import FieldBlock, HpackDecoder, encode
from holdfast.api.transport.metadata import GrpcStatus
from tests.support.texts import texts

VALID_HEADERS = [
    (b":method", b"POST"),
    (b":scheme", b"http"),
    (b":path", b"/s/m"),
    (b"content-type", b"application/grpc"),
]


def block(*fields: tuple[bytes, bytes]) -> FieldBlock:
    return FieldBlock(tuple(fields))


def test_request_headers_are_parsed() -> None:
    request = metadata.parse_request(
        block(
            *VALID_HEADERS,
            (b"grpc-timeout", b"5S"),
            (b"a", b"1"),
            (b"b-bin", b"AAE="),
            (b"a", b"2"),
        )
    )
    assert request == ("/s/m", (("a", "1"), ("b-bin", b"\0\1"), ("a", "2")), 5.0, b"")


# Maps a test ID to the request's header fields and the HTTP status that must reject them.
INVALID = {
    "get": ([(b":method", b"GET"), *VALID_HEADERS[1:]], b"405"),
    "json": ([*VALID_HEADERS[:3], (b"content-type", b"application/json")], b"415"),
    "grpc-web": ([*VALID_HEADERS[:3], (b"content-type", b"application/grpc-web")], b"415"),
    "no path": ([VALID_HEADERS[0], VALID_HEADERS[1], VALID_HEADERS[3]], b"400"),
    "path twice": ([*VALID_HEADERS[:3], *VALID_HEADERS[2:]], b"400"),
    "late pseudo-field": ([VALID_HEADERS[3], *VALID_HEADERS[:3]], b"400"),
    "unknown pseudo-field": ([(b":x", b"1"), *VALID_HEADERS], b"400"),
    "upper case": ([*VALID_HEADERS, (b"Abc", b"1")], b"400"),
    "no ASCII": ([*VALID_HEADERS, (b"\xff-bin", b"1")], b"400"),  # a field name that is not ASCII
    "line end": ([*VALID_HEADERS, (b"a", b"1\r\nb: 2")], b"400"),  # a line break in a value
    "of HTTP/1": ([*VALID_HEADERS, (b"connection", b"close")], b"400"),  # valid only in HTTP/1
}


@pytest.mark.parametrize(("fields", "code"), INVALID.values(), ids=INVALID)
def test_invalid_request_headers_are_rejected(
    fields: list[tuple[bytes, bytes]], code: bytes
) -> None:
    assert metadata.parse_request(block(*fields)).reject_status == code


def test_content_type_may_have_a_suffix() -> None:
    for content_type in (b"application/grpc+proto", b"application/grpc;charset=utf-8"):
        assert (
            metadata.parse_request(
                block(*VALID_HEADERS[:3], (b"content-type", content_type))
            ).reject_status
            == b""
        )


@pytest.mark.parametrize(
    ("timeout_s", "wanted"),
    [
        (5, b"5S"),
        (30.0, b"30S"),
        (0.25, b"250m"),
        (0.0001, b"1m"),
        (0, b"1m"),
        (-3, b"1m"),
        (1.5, b"1500m"),
        (99_999.999, b"99999999m"),
        (200_000.5, b"200001S"),
        (1e12, b"99999999S"),
        (math.inf, b"99999999S"),
    ],
)
def test_timeout_encoding(timeout_s: float, wanted: bytes) -> None:
    assert metadata.timeout_field(timeout_s) == (b"grpc-timeout", wanted)


@given(st.floats(0.001, 1e7))
def test_timeout_round_trips_with_bounded_rounding(timeout_s: float) -> None:
    sent = metadata.timeout_field(timeout_s)
    parsed_s = metadata.parse_request(block(*VALID_HEADERS, sent)).timeout_s
    assert parsed_s is not None
    assert 0 <= parsed_s - timeout_s + 1e-6 < (0.002 if timeout_s < 90_000 else 1.001)


@pytest.mark.parametrize(("raw", "wanted"), [(b"1H", 3600.0), (b"7n", 7e-9), (b"2M", 120.0)])
def test_timeout_units_of_other_clients(raw: bytes, wanted: float) -> None:
    request = metadata.parse_request(block(*VALID_HEADERS, (b"grpc-timeout", raw)))
    assert request.timeout_s == pytest.approx(wanted)


@given(st.integers(0, 16), texts(300), st.binary(max_size=50))
def test_status_round_trips(code: int, details: str, raw: bytes) -> None:
    status = GrpcStatus(code, details, (("k-bin", raw), ("k", "v")))
    assert metadata.parse_status(HpackDecoder().decode(metadata.status_fields(status))) == status


def test_status_message_is_percent_encoded() -> None:
    sent = metadata.status_fields(GrpcStatus(2, "100 % für größere\n日本", ()))
    assert b"100 %25 f%C3%BCr gr%C3%B6%C3%9Fere%0A%E6%97%A5%E6%9C%AC" in sent


@pytest.mark.parametrize("details", ["x" * 100_000, "日" * 100_000, "\n" * 100_000])
def test_oversized_status_is_truncated(details: str) -> None:
    status = GrpcStatus(5, details, (("k-bin", bytes(60_000)),))
    sent = metadata.status_fields(status)
    assert len(sent) <= metadata.BLOCK_BYTES_MAX
    parsed = metadata.parse_status(HpackDecoder().decode(sent))
    assert parsed.code == 5
    assert parsed.details
    assert details.startswith(parsed.details)


def test_lone_surrogate_does_not_break_a_status() -> None:
    assert metadata.parse_status(
        HpackDecoder().decode(metadata.status_fields(GrpcStatus(2, "\ud800", ())))
    )


@pytest.mark.parametrize("value", [b"aGk", b"aGk=", b" aGk="])
def test_binary_values_with_and_without_padding(value: bytes) -> None:
    assert metadata.metadata([(b"a-bin", value)]) == (("a-bin", b"hi"),)


def test_binary_values_in_one_field() -> None:
    assert metadata.metadata([(b"a-bin", b"aGk,aG8=,?")]) == (
        ("a-bin", b"hi"),
        ("a-bin", b"ho"),
        ("a-bin", b""),
    )


@pytest.mark.parametrize(
    "pair", [("grpc-x", "1"), (":path", "/"), ("a b", "1"), ("a", "ü"), ("a", "1\n"), ("", "1")]
)
def test_metadata_that_may_not_be_sent(pair: tuple[str, str]) -> None:
    with pytest.raises(ValueError, match=r"metadata|printable"):
        metadata.metadata_fields([pair])


@pytest.mark.parametrize(
    ("code", "wanted"), [(b"404", 12), (b"503", 14), (b"401", 16), (b"200", 2), (b"418", 2)]
)
def test_http_status_of_a_non_grpc_response_maps_to_a_grpc_code(code: bytes, wanted: int) -> None:
    response = block((b":status", code), (b"content-type", b"text/html"))
    error = metadata.check_response(response)
    assert error is not None
    assert error.code == wanted
    assert code.decode() in error.details


def test_response_headers_without_a_grpc_status_mean_unknown() -> None:
    head = block((b":status", b"200"), (b"content-type", b"application/grpc"))
    assert metadata.check_response(head) is None
    assert metadata.parse_status(head).code == 2
    assert encode(head.fields)
