"""Test which parts of a text count as secret."""

from __future__ import annotations

import json

import pytest

from holdfast.system.text.redaction import EXCERPT_CHARACTERS_MIN, Redactor, redact_credentials


@pytest.mark.parametrize(
    "text",
    [
        "redis-server --requirepass hush",
        '["--masterauth","hush"]',
        "server --db-password 'hush hush'",
        "DB_PASS=hush",
        "SECRET_KEY=hush",
        "mysql -u root -phush",
        '["redis-cli","-a","hush"]',
        "curl -s -u me:hush example.com",
        "https://hooks.slack.com/services/T1/B2/hush",
        "https://discord.com/api/webhooks/1/hush",
        "https://api.telegram.org/bot12:hush/sendMessage",
        "https://monitor.example.com/ping/hush5678-1234-1234-1234-123456789012",
        "slack://T1/B2/hush",
        "http://proxy:hush@proxy.example.com:3128",
    ],
)
def test_credentials_are_recognized(text: str) -> None:
    redacted = redact_credentials(text)
    assert "hush" not in redacted and redact_credentials(redacted) == redacted
    assert "hush" not in json.loads(redact_credentials(json.dumps(text)))


@pytest.mark.parametrize(
    "text",
    [
        'secret "db-password" not found',
        "--token-file /run/token --bypass cache --no-auth --port 80",
        "mkdir -p /data",
        "https://registry.example.com/v2/a-long-name-of-an-application/manifests/1",
        f"https://registry.example.com/v2/web/blobs/sha256:{'a1' * 32}",
    ],
)
def test_ordinary_text_stays(text: str) -> None:
    assert redact_credentials(text) == text


@pytest.mark.parametrize(
    ("key", "value", "text", "expected"),
    [
        ("a", "sesame\n", "-psesame.", "-p#."),
        ("a", 'a"b (c) ä', r'exec: "a\"b (c) ä"', 'exec: "#"'),
        ("a", "a/b c&d", "x=a%2Fb%20c%26d", "x=#"),
        ("a", "db://app:sesame@db", "bad login sesame", "bad login #"),
        ("a", "mode: normal\npassword: sesame", "normal sesame", "normal #"),
        ("a", "first\nsecond", r"first\nsecond", "#"),
        ("a", "redact", "redact [redacted]", "# #"),
        ("DB_PASSWORD", "x1y2", "bad x1y2", "bad #"),
        ("DEBUG", "true", "true", "true"),
        ("username", "shopper", "shopper", "shopper"),
        ("password", "", "text", "text"),
    ],
)
def test_learned_values(key: str, value: str, text: str, expected: str) -> None:
    redactor = Redactor()
    redactor.learn(key, value.encode())
    assert redactor.redact_values(text) == expected.replace("#", "[redacted]")


def test_values_that_overlap_or_were_cut_leave_no_part() -> None:
    redactor, filler = Redactor(), " " * EXCERPT_CHARACTERS_MIN
    redactor.hide("open-sesame")
    redactor.hide("sesame-seed")
    assert redactor.redact_values("open-sesame-seed") == "[redacted]"
    assert redactor.redact_excerpt(f"me-seed{filler}open-s") == f"[redacted]{filler}[redacted]"
    assert redactor.redact_excerpt("cannot open") == "cannot open"


@pytest.mark.parametrize("unit", ["@", ".", ":", "http://", " -a"])
def test_repetitive_values_cause_no_endless_backtracking(unit: str) -> None:
    redactor, value = Redactor(), f"a://a:{(unit * 4000)[:4000]}\nx"
    redactor.learn("a", value.encode())
    assert redactor.redact_text(value) == "[redacted]"
