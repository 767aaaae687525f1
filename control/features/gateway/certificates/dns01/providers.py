"""Changes a zone through a provider of dns-lexicon, or with a dynamic update (RFC 2136).

Everything here blocks, and runs only in the child process. No option can name a file or a command.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import difflib
import os
import re
import socket
from dataclasses import replace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, quote_plus

import dns.exception
import dns.query
import dns.rcode
import dns.tsig
import dns.update
import requests
from lexicon._private import discovery  # Its Client guesses the zone from the public suffixes.
from lexicon.config import ConfigResolver
from lexicon.exceptions import AuthenticationError

from holdfast.control import proxy_passwords
from holdfast.control.features.gateway.certificates.dns01.protocol import (
    ZoneChange,
    ZoneChangeResult,
    parse_server,
)

if TYPE_CHECKING:
    from collections.abc import Collection

    from lexicon.interfaces import Provider

RFC2136 = "rfc2136"
RFC2136_TTL_S = 60
RFC2136_TIMEOUT_S = 20
ERROR_CHARACTERS_MAX = 300
_EXCLUDED = {"auto", "localzone", "oci", "ddns"}
"""The first three run a program or read files. The last takes a refused update for a success."""
_KEY_FILES = {("googleclouddns", "auth_service_account_info"), ("transip", "auth_api_key")}
"""The options that lexicon takes for a path, unless they have the prefix "base64::"."""


class _RejectedError(Exception):
    """The change was not made. The message quotes no option's value."""


def apply_change(change: ZoneChange) -> ZoneChangeResult:
    """Carry out a change. It raises nothing, whatever the provider raises."""
    is_untouched = change.provider != RFC2136
    try:
        if change.provider == RFC2136:
            _send_update(change)
            return ZoneChangeResult()
        provider = _authenticated(change)
        is_untouched = False
        for name, value in change.records:
            _change_record(provider, name, value, deletes=change.deletes)
        with contextlib.suppress(Exception):  # It only logs out.
            provider.cleanup()
    except _RejectedError as error:
        return ZoneChangeResult(str(error), is_untouched=True)
    except Exception as error:
        credentials = (*change.options.values(), *proxy_passwords.spellings(os.environ))
        return ZoneChangeResult(describe_error(error, credentials), is_untouched)
    return ZoneChangeResult()


def _authenticated(change: ZoneChange) -> Provider:
    """Return a provider that has found the zone: the public one, if a private one has its name."""
    if change.provider == "route53" and change.options and "private_zone" not in change.options:
        with contextlib.suppress(AuthenticationError):  # There is no public zone.
            return _authenticated(
                replace(change, options=change.options | {"private_zone": "false"})
            )
    provider = create_provider(change)
    provider.authenticate()
    return provider


def create_provider(change: ZoneChange) -> Provider:
    """Return lexicon's provider for a change, after checking its name and its options."""
    name = change.provider
    usable = {key for key, is_usable in discovery.find_providers().items() if is_usable} - _EXCLUDED
    if name not in usable:
        similar = difflib.get_close_matches(name, [*usable, RFC2136], 1)
        advice = f"; did you mean {RFC2136 if name == 'ddns' else similar[0]}?" if similar else ""
        raise _RejectedError(f"there is no such provider{advice}")
    provider_class: type[Provider] = discovery.load_provider_module(name).Provider
    provider_class.configure_parser(parser := argparse.ArgumentParser())
    options = vars(parser.parse_args([]))
    _check_keys(change, options)
    options |= {
        key: _convert(name, key, text, options[key]) for key, text in change.options.items()
    }
    settings = {"provider_name": name, "domain": change.zone, "ttl": change.ttl_s or None}
    config = ConfigResolver()  # type: ignore[no-untyped-call]
    return provider_class(config.with_dict({**settings, name: options}))


def describe_error(error: Exception, credentials: Collection[str]) -> str:
    """Return the text of a provider's error, without URLs, responses and credentials."""
    if isinstance(error, requests.RequestException) and error.response is not None:
        return f"it answered with the HTTP status {error.response.status_code}"
    if isinstance(error, requests.exceptions.InvalidURL):  # It may quote a part of a password.
        return "its URL, or that of the HTTP proxy, is invalid"
    cause: BaseException = error
    while inner := cause.__cause__ or cause.__context__:
        cause = inner
    if isinstance(cause, OSError) and cause.strerror:
        return f"it cannot be reached: {cause.strerror}"
    text = re.sub(r"\S*(://|\?\w+=)\S*", "…", str(error))
    words = {word for value in credentials for word in value.split()}
    for word in sorted(words, key=len, reverse=True):
        for spelling in (word, quote(word), quote_plus(word), repr(word)[1:-1]):
            text = text.replace(spelling, "…")
    text = re.sub(r"[\w+/=-]{24,}", "…", text)  # such as the token of a session
    return f"{type(error).__name__}: {text[:ERROR_CHARACTERS_MAX]}"


def _check_keys(change: ZoneChange, known: Collection[str]) -> None:
    if not change.options or not set(change.options).issubset(known):
        problem = "an unknown key" if change.options else "no keys"
        raise _RejectedError(f"its Secret has {problem}; use {', '.join(known)}")


def _convert(provider: str, key: str, text: str, default: object) -> Any:
    """Return an option in the form that lexicon's command line would give it."""
    if (provider, key) in _KEY_FILES:
        return "base64::" + base64.b64encode(text.encode()).decode()
    if key == "pdns_server" and not text.startswith(("http://", "https://")):
        raise _RejectedError(f"the key {key} of its Secret must be an http:// or https:// URL")
    if isinstance(default, bool):
        if text not in ("true", "false"):
            raise _RejectedError(f"the key {key} of its Secret must be true or false")
        return text == "true"
    return float(text) if isinstance(default, int | float) else text


def _change_record(provider: Provider, name: str, value: str, *, deletes: bool) -> None:
    def exists() -> bool:
        return any(value in str(item["content"]) for item in provider.list_records("TXT", name))

    method = provider.delete_record if deletes else provider.create_record
    try:
        # Some providers, such as route53, take a refused deletion for a success.
        if method(rtype="TXT", name=name, content=value) is False or (deletes and exists()):
            raise PermissionError("the change was rejected; check what the credentials allow")
    except Exception:
        # Providers differ in whether repeating a change is an error.
        if exists() == deletes:
            raise


def _send_update(change: ZoneChange) -> None:
    options = change.options
    _check_keys(change, ("nameserver", "tsig_key", "tsig_secret", "tsig_algorithm"))
    if (server := parse_server(options.get("nameserver", ""))) is None:
        raise _RejectedError("its Secret needs the key nameserver, as HOST or HOST:PORT")
    algorithm = options.get("tsig_algorithm", "hmac-sha256")
    try:
        key = dns.tsig.Key(options["tsig_key"], options["tsig_secret"], algorithm)
    except (KeyError, ValueError, dns.exception.DNSException):
        raise _RejectedError("its Secret needs tsig_key, and tsig_secret in base64") from None
    if key.algorithm not in dns.tsig.mac_sizes:
        raise _RejectedError("its Secret has an unknown tsig_algorithm; use one like hmac-sha256")
    update = dns.update.UpdateMessage(change.zone, keyring=key)
    for name, value in change.records:
        if change.deletes:
            update.delete(f"{name}.", "TXT", value)
        else:
            update.add(f"{name}.", change.ttl_s or RFC2136_TTL_S, "TXT", value)
    with socket.create_connection(server, RFC2136_TIMEOUT_S) as connection:
        connection.setblocking(False)
        try:
            code = dns.query.tcp(update, server[0], RFC2136_TIMEOUT_S, sock=connection).rcode()
        except dns.tsig.PeerError as error:
            raise _RejectedError(f"the server rejects the TSIG key: {error}") from None
    if code != dns.rcode.NOERROR:
        raise _RejectedError(f"the server answers the update with {dns.rcode.to_text(code)}")
