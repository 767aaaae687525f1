"""ACME orders (RFC 8555) and renewal information (RFC 9773), through the `acme` library.

Everything here blocks, including the import of this module. Use it only in a thread. Requests use
the HTTP proxy of the environment.
"""

from __future__ import annotations

import contextlib
import functools
import os
import tempfile
import threading
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

import requests
from acme import challenges, client, crypto_util, errors, messages
from josepy import errors as jose_errors
from josepy import json_util, jwa, jwk

from holdfast.api.rpc.v1.gateways_pb2 import AcmeChallenge
from holdfast.control import proxy_passwords
from holdfast.control.features.gateway.certificates.issuers import CACHED_MAX, CertificateIssuer
from holdfast.control.features.gateway.certificates.orders import (
    CertificateOrder,
    OrderFailedError,
    parse_retry_after,
)
from holdfast.control.features.gateway.certificates.renewal_info import RenewalAnswer

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from holdfast.api.tls.keys import PrivateKey

REQUEST_TIMEOUT_S = 30
VALIDATION_TIMEOUT_S = 180
"""How long the issuer may take to validate the hosts and issue the certificate."""
NONCE_RETRIES_MAX = 10
ORDER_ATTEMPTS_MAX = 3
"""How often an order is placed while it gets authorizations that the namespace may not use."""
_LIBRARY_ERRORS = (
    errors.Error,
    jose_errors.Error,
    OSError,
    ValueError,
    KeyError,
    TypeError,
    AttributeError,
)
"""What the library raises, including for responses that are not ACME."""


class _ReplacementOrder(messages.NewOrder):
    """A new order with a field that the library lacks. It exempts a renewal from rate limits."""

    replaces: str = json_util.field("replaces")


class _AcmeNetwork(client.ClientNetwork):
    """The library's transport, which also persists with nonces and notes Retry-After."""

    def __init__(
        self, account_key: PrivateKey | None, abandoned: threading.Event, clock: Callable[[], float]
    ) -> None:
        key = jwk.JWKEC(key=account_key) if account_key else None
        super().__init__(key, alg=jwa.ES256, user_agent="holdfast", timeout=REQUEST_TIMEOUT_S)
        self.retry_at = 0.0
        self.replaces = ""
        """The certificate that new orders replace, or ""."""
        self._abandoned = abandoned
        self._clock = clock
        self.session.hooks["response"].append(self._on_response)

    def post(self, url: str, body: Any, **kwargs: Any) -> requests.Response:
        if self.replaces and isinstance(body, messages.NewOrder):
            try:
                return self._post(url, _ReplacementOrder(**body, replaces=self.replaces), **kwargs)
            except errors.ConflictError:  # An interrupted order has replaced it.
                self.replaces = ""
            except messages.Error as error:  # Another account may have ordered it.
                if error.code == "rateLimited" or self.retry_at:
                    raise
                self.replaces = ""
        return self._post(url, body, **kwargs)

    def _post(self, *args: Any, **kwargs: Any) -> requests.Response:
        for _ in range(NONCE_RETRIES_MAX):
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
        raise errors.ClientError("The issuer rejects every nonce")

    def _on_response(self, response: requests.Response, **_options: Any) -> None:
        if self._abandoned.is_set():
            response.close()
            raise errors.ClientError("The order was abandoned")
        if not response.ok:
            header = response.headers.get("Retry-After", "")
            self.retry_at = parse_retry_after(header, self._clock())


def order_certificate(
    order: CertificateOrder,
    key_pem: bytes,
    *,
    account_key: PrivateKey,
    external_account: tuple[str, str] | None,
    publish: Callable[[list[AcmeChallenge]], None],
    abandoned: threading.Event,
    clock: Callable[[], float],
) -> bytes:
    """Return the PEM chain for a key. This accepts the issuer's terms of service.

    `publish` must return once the challenges are served. If `abandoned` is set, the order ends
    with the next response. Raises OrderFailedError.
    """
    network = _AcmeNetwork(account_key, abandoned, clock)
    try:
        with _connected(network, order.issuer) as acme:
            _check_profile(acme, order.issuer.profile)
            network.replaces = order.replaces if hasattr(acme.directory, "renewalInfo") else ""
            with _registration_lock(order.issuer.name):
                _register(acme, order.issuer.email, external_account)
            csr = crypto_util.make_csr(key_pem, sorted(order.hosts))
            placed = _place(acme, order, csr)
            _answer_challenges(acme, order, placed, publish)
            # The library compares the deadline with the local time, without a zone.
            deadline = datetime.now() + timedelta(seconds=VALIDATION_TIMEOUT_S)  # noqa: DTZ005
            return acme.poll_and_finalize(placed, deadline).fullchain_pem.encode()
    except _LIBRARY_ERRORS as error:
        raise _failure(error, network) from None


def ask_renewal_info(
    issuer: CertificateIssuer,
    certificate_ids: Sequence[str],
    abandoned: threading.Event,
    clock: Callable[[], float],
) -> list[RenewalAnswer]:
    """Return an answer or an error for each certificate. It needs no account.

    The library's `renewal_time` hides the window, and draws another time from it in each call.
    """
    network, rest = _AcmeNetwork(None, abandoned, clock), RenewalAnswer()
    answers: list[RenewalAnswer] = []
    try:
        with _connected(network, issuer) as acme:
            base = getattr(acme.directory, "renewalInfo", "").rstrip("/")
            if base:
                for identifier in certificate_ids:
                    if abandoned.is_set():
                        break
                    answers.append(_ask_window(network, f"{base}/{identifier}", clock()))
    except _LIBRARY_ERRORS as error:
        rest = RenewalAnswer(None, network.retry_at, str(_failure(error, network)))
    return answers + [rest] * (len(certificate_ids) - len(answers))


def _ask_window(network: _AcmeNetwork, url: str, now: float) -> RenewalAnswer:
    """Return an error as an answer, so that one namespace's Secret cannot fail the others'."""
    network.retry_at = 0.0
    try:
        response = network.get(url)
        window = messages.RenewalInfo.from_json(response.json()).suggested_window
        start, end = window.start.timestamp(), window.end.timestamp()
    except _LIBRARY_ERRORS as error:
        return RenewalAnswer(None, network.retry_at, str(_failure(error, network)))
    if end <= start:
        return RenewalAnswer(error="The issuer suggests a window that does not end after its start")
    return RenewalAnswer(
        (start, end), parse_retry_after(response.headers.get("Retry-After", ""), now)
    )


@contextlib.contextmanager
def _connected(network: _AcmeNetwork, issuer: CertificateIssuer) -> Iterator[client.ClientV2]:
    with contextlib.closing(network.session), contextlib.ExitStack() as stack:
        if issuer.ca_bundle:
            bundle = stack.enter_context(tempfile.NamedTemporaryFile("w", suffix=".pem"))
            bundle.write(issuer.ca_bundle)
            bundle.flush()
            network.verify_ssl = bundle.name  # type: ignore[assignment]
        yield client.ClientV2(client.ClientV2.get_directory(issuer.directory, network), network)


def _check_profile(acme: client.ClientV2, profile: str) -> None:
    """Reject a profile that is not offered, because an issuer that has none would ignore it."""
    if profile and profile not in (offered := sorted(acme.directory.meta.profiles or ())):
        advice = f"use one of {', '.join(offered)}" if offered else "remove the field profile"
        raise OrderFailedError(f'The issuer has no profile "{profile}"; {advice}')


@functools.lru_cache(CACHED_MAX)
def _registration_lock(_issuer: str) -> threading.Lock:
    """Return the lock that keeps an issuer's first orders from creating its account twice."""
    return threading.Lock()


def _register(acme: client.ClientV2, email: str, external_account: tuple[str, str] | None) -> None:
    """Create the key's account, or find it and update its contact."""
    assert acme.net.key is not None
    binding = external_account and messages.ExternalAccountBinding.from_data(
        acme.net.key.public_key(), *external_account, acme.directory
    )
    registration = messages.NewRegistration.from_data(
        email=email or None, terms_of_service_agreed=True, external_account_binding=binding or None
    )
    try:
        acme.new_account(registration)
    except errors.ConflictError as exists:
        account = messages.RegistrationResource(uri=exists.location, body=messages.Registration())
        acme.net.account = account
        if email:
            acme.update_registration(account, messages.Registration.from_data(email=email))


def _place(acme: client.ClientV2, order: CertificateOrder, csr: bytes) -> messages.OrderResource:
    """Place the order, and give up other namespaces' authorizations (RFC 8555, section 7.5.2)."""
    for _ in range(ORDER_ATTEMPTS_MAX):
        order.on_new_order()
        placed = acme.new_order(csr, order.issuer.profile)
        foreign = [item for item in placed.authorizations if not _may_use(order, item.body)]
        if not foreign:
            return placed
        for authorization in foreign:
            acme.deactivate_authorization(authorization)
    host = _host(foreign[0].body)
    message = f"The issuer keeps reusing a validation of {host} that this namespace did not pass"
    raise OrderFailedError(message, [host])


def _may_use(order: CertificateOrder, authorization: messages.Authorization) -> bool:
    """One that is valid without a challenge comes from the issuer's own policy, and is usable."""
    for item in authorization.challenges:
        if not isinstance(item.chall, challenges.HTTP01 | challenges.DNS01):
            continue
        token = item.chall.encode("token")
        if item.status == messages.STATUS_PENDING:
            is_usable = order.answered.may_use_pending(token)
        else:
            is_http = isinstance(item.chall, challenges.HTTP01)
            may_answer = is_http or _host(authorization) in order.solvers
            is_usable = order.answered.may_use_answered(token, may_answer=may_answer)
        if not is_usable:
            return False
    return True


def _host(authorization: messages.Authorization) -> str:
    return f"{'*.' if authorization.wildcard else ''}{authorization.identifier.value}"


def _answer_challenges(
    acme: client.ClientV2,
    order: CertificateOrder,
    placed: messages.OrderResource,
    publish: Callable[[list[AcmeChallenge]], None],
) -> None:
    """Publish and answer the challenges of the hosts that the account has not validated yet."""
    published, answers = [], []
    for authorization in placed.authorizations:
        body = authorization.body
        if body.status != messages.STATUS_PENDING:
            continue
        host = _host(body)
        wanted = challenges.DNS01 if host in order.solvers else challenges.HTTP01
        offered = (item for item in body.challenges if isinstance(item.chall, wanted))
        if (challenge := next(offered, None)) is None:
            message = f"The issuer offers no {wanted.typ.upper()} challenge for {host}"
            raise OrderFailedError(message, [host])
        response = challenge.chall.response(acme.net.key)
        published.append(
            AcmeChallenge(
                hostname=host,
                token=challenge.chall.encode("token"),
                key_authorization=response.key_authorization,
                frontends=order.hosts[host],
            )
        )
        if challenge.status == messages.STATUS_PENDING:  # else an interrupted order answered it
            answers.append((challenge, response))
    if published:
        publish(published)
    for challenge, response in answers:
        acme.answer_challenge(challenge, response)


def _failure(error: Exception, network: _AcmeNetwork) -> OrderFailedError:
    message, hosts = _explain(error)
    # The issuer's own errors quote a team's hosts, where a gap would confirm a guessed password.
    if not isinstance(error, errors.Error):
        for password in proxy_passwords.spellings(os.environ):
            message = message.replace(password, "…")
    return OrderFailedError(message, hosts, network.retry_at)


def _explain(error: Exception) -> tuple[str, list[str]]:
    """Return a message for an error of the library, and the hosts that failed validation."""
    if isinstance(error, errors.ValidationError):
        failed = {
            _host(authorization.body): challenge.error
            for authorization in error.failed_authzrs
            for challenge in authorization.body.challenges
            if challenge.error is not None
        }
        return "; ".join(f"{host}: {_words(cause)}" for host, cause in failed.items()), list(failed)
    if isinstance(error, errors.IssuanceError):
        return _words(error.error), []
    if isinstance(error, messages.Error):
        return _words(error), []
    if isinstance(error, errors.TimeoutError):
        return f"The issuer did not finish within {VALIDATION_TIMEOUT_S} s", []
    if isinstance(error, requests.exceptions.InvalidURL):  # It may quote a part of a password.
        return "The URL of the issuer or of the HTTP proxy is invalid", []
    if isinstance(error, requests.RequestException):
        cause: BaseException = error
        while inner := cause.__cause__ or cause.__context__:
            cause = inner
        way = " through the HTTP proxy" if isinstance(error, requests.exceptions.ProxyError) else ""
        return f"The issuer cannot be reached{way}: {cause}", []
    return f"The exchange with the issuer failed: {type(error).__name__}: {error}", []


def _words(problem: messages.Error) -> str:
    details = [item.detail for item in (problem, *(problem.subproblems or ())) if item.detail]
    return f"{'; '.join(details) or problem.description} ({problem.typ.rpartition(':')[2]})"
