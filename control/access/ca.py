"""The cluster's certificate authority (CA), which certifies control nodes, nodes and users.

It is created on the first start, as `authority/ca.pem` and `ca.key` (mode 0600) in the control
node's data directory. From a machine's signing request, only the public key is used. The subject,
lifetime and usage are set here, based on the authenticated caller. CertificateSigningRequest
objects are validated in the module `client_signer`.

Client certificates are valid from the moment of issue, which their serial number also records in
milliseconds for revocation. Server certificates are backdated by an hour, because clients check
them against their own clocks.

A rotation changes a process's CertificateAuthority in place, so read it again for each use.
`ca.key` then holds every key that the cluster has had, the newest first. The retired ones only
decrypt what old log entries and backups contain.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from holdfast.api.client import cluster_ids
from holdfast.api.client.endpoint import Endpoint
from holdfast.api.errors import ApiError, Reason
from holdfast.api.identity import ADMINS, AUTHENTICATED, Identity
from holdfast.api.tls import certificates, credentials, keys
from holdfast.api.tls.certificates import Certificate
from holdfast.control.access.trust import KEY as TRUST_KEY
from holdfast.control.access.trust import TrustBundle, decode, initial

if TYPE_CHECKING:
    from holdfast.control.cache import Cache

DEFAULT_SERVER_NAMES = (
    "localhost",
    "127.0.0.1",
    "::1",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)
ADMIN = Identity("holdfast-admin", (ADMINS,))
FOLDER = "authority"
CERTIFICATE = Path(FOLDER, "ca.pem")
"""The CA certificate's path in a data directory. If it exists, the key is next to it."""
REQUEST_BYTES_MAX = 8192
COMMON_NAME_CHARACTERS_MAX = 64
"""The length limit of a common name (ub-common-name in RFC 5280)."""

_SERVER_USAGE = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH])
_CLOCK_SKEW_S = 3600.0


class SecureRandom(Protocol):
    """The part of `random.SystemRandom` that is used. Use no other generator in production."""

    def getrandbits(self, k: int, /) -> int: ...


@dataclass(frozen=True, slots=True)
class CertificateLifetimes:
    """The lifetime of each type of certificate, in seconds."""

    ca_s: float = 10 * 365 * 86400.0
    server_s: float = 90 * 86400.0
    admin_s: float = 365 * 86400.0
    node_s: float = 86400.0


class RenewalWindow(NamedTuple):
    """When a control node may use a certificate that it has issued to itself."""

    generation: int = -1
    start: float = 0.0
    end: float = 0.0

    def is_open(self, ca: CertificateAuthority) -> bool:
        """Return False once it is due, the clock was set back, or the trust bundle has changed."""
        return self.generation == ca.generation and self.start <= ca.clock() < self.end


@dataclass
class CertificateAuthority:
    """The CA's certificate and private key. `clock` returns Unix seconds."""

    certificate: Certificate
    """The CA that signs serving certificates. `key` belongs to it."""
    key: keys.PrivateKey
    clock: Callable[[], float]
    rng: SecureRandom
    lifetimes: CertificateLifetimes = CertificateLifetimes()
    bundle: TrustBundle | None = None
    """None stands for `certificate` alone. Read it through `trust`."""
    keyring: tuple[keys.PrivateKey, ...] = ()
    """All keys, the newest first. It includes `key`."""
    listeners: list[Callable[[], None]] = field(default_factory=list, init=False, compare=False)
    """Called after the bundle or the keyring has changed. They must not raise."""

    def __post_init__(self) -> None:
        self.keyring = self.keyring or (self.key,)

    @property
    def trust(self) -> TrustBundle:
        """The trusted CAs and their roles."""
        return self.bundle or initial(self.certificate)

    @property
    def generation(self) -> int:
        """The generation of `trust`."""
        return self.bundle.generation if self.bundle else 0

    @property
    def pem(self) -> bytes:
        """The certificates that clients must trust in PEM format, beginning with `certificate`."""
        return self.trust.pem

    @property
    def keyring_pem(self) -> bytes:
        """The contents of `ca.key`."""
        return b"".join(map(keys.to_pem, self.keyring))

    def renewal_window(self) -> RenewalWindow:
        """Return the window of a certificate that is issued now for `lifetimes.server_s`."""
        now = self.clock()
        renew_at = now + self.lifetimes.server_s * certificates.RENEW_SHARE
        return RenewalWindow(self.generation, now, renew_at)

    def only(self, certificate: Certificate) -> CertificateAuthority:
        """Return a copy that signs everything as one of the trusted CAs."""
        key = _key_of(certificate, self.keyring)
        assert key is not None, "a bundle is adopted only with all of its keys"
        return CertificateAuthority(certificate, key, self.clock, self.rng, self.lifetimes)

    def add_keys(self, pem: bytes) -> None:
        """Add the keys that the keyring lacks. Raises ApiError for invalid data."""
        known = [key.public_key() for key in self.keyring]
        if new := [key for key in keys.all_from_pem(pem) if key.public_key() not in known]:
            self.keyring = (*new, *self.keyring)
            self._notify()

    def adopt(self, bundle: TrustBundle) -> None:
        """Switch to a bundle, unless it is not newer or one of its keys is missing."""
        if bundle.generation > self.generation and has_keys(bundle, self.keyring):
            serving = self.only(bundle.certificates[0])
            self.certificate, self.key, self.bundle = serving.certificate, serving.key, bundle
            self._notify()

    def follow(self, cache: Cache) -> None:
        """Adopt the stored bundle, now and whenever it changes."""

        def adopt_stored(_updates: object = None) -> None:
            if entry := cache.get(*TRUST_KEY):
                self.adopt(decode(entry.data))

        cache.subscribe(TRUST_KEY.resource, adopt_stored)
        self.listeners.append(adopt_stored)  # A missing key may arrive after its certificate.
        adopt_stored()

    def _notify(self) -> None:
        for listener in self.listeners:
            listener()

    def issue_client(
        self, identity: Identity, public_key: ec.EllipticCurvePublicKey, lifetime_s: float
    ) -> bytes:
        """Issue a PEM client certificate for an identity.

        Raise ApiError if the name is too long.
        """
        if len(identity.name) > COMMON_NAME_CHARACTERS_MAX:
            # For a node, the message gives the limit on the node's name without its prefix.
            node = identity.node or identity.gateway
            max_length = COMMON_NAME_CHARACTERS_MAX - len(identity.name) + len(node)
            raise ApiError(
                Reason.BAD_REQUEST,
                f'the name "{node or identity.name}" is too long for a certificate: '
                f"at most {max_length} characters",
            )
        return self.issue_extended(_subject(identity), public_key, lifetime_s, ())

    def issue_extended(
        self,
        subject: x509.Name,
        public_key: CertificatePublicKeyTypes,
        lifetime_s: float,
        extensions: Iterable[x509.ExtensionType],
    ) -> bytes:
        """Issue a PEM client certificate with extra extensions, which the caller has validated."""
        if self.bundle and self.bundle.issuer != self.certificate:
            issuer = self.only(self.bundle.issuer)
            return issuer.issue_extended(subject, public_key, lifetime_s, extensions)
        builder = self._builder(subject, public_key, self.clock(), lifetime_s)
        client_usage = x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH])
        for extension in (client_usage, *extensions):
            critical = isinstance(extension, x509.KeyUsage)
            builder = builder.add_extension(extension, critical=critical)
        return _sign_to_pem(builder, self.key)

    def issue_server(
        self,
        public_key: ec.EllipticCurvePublicKey,
        names: Iterable[str],
        lifetime_s: float,
        cluster_id: str = "",
    ) -> bytes:
        """Issue a PEM serving certificate for a control node's DNS names and IP addresses."""
        start = self.clock() - _CLOCK_SKEW_S
        subject = _subject(Identity("holdfast-control"))
        builder = self._builder(subject, public_key, start, lifetime_s + _CLOCK_SKEW_S)
        alt_names = [_general_name(name) for name in dict.fromkeys((*names, *DEFAULT_SERVER_NAMES))]
        if cluster_id:
            alt_names.append(x509.UniformResourceIdentifier(cluster_ids.URI_PREFIX + cluster_id))
        builder = builder.add_extension(x509.SubjectAlternativeName(alt_names), critical=False)
        builder = builder.add_extension(_SERVER_USAGE, critical=False)
        return _sign_to_pem(builder, self.key)

    def issue_kubelet(
        self, public_key: ec.EllipticCurvePublicKey, addresses: Iterable[str], lifetime_s: float
    ) -> bytes:
        """Issue a PEM serving certificate for a node's IP addresses.

        Its key must never leave the control node, because the node chooses these addresses.
        """
        start = self.clock() - _CLOCK_SKEW_S
        subject = _subject(Identity("holdfast-kubelet"))
        builder = self._builder(subject, public_key, start, lifetime_s + _CLOCK_SKEW_S)
        alt_names = [x509.IPAddress(ipaddress.ip_address(address)) for address in addresses]
        builder = builder.add_extension(x509.SubjectAlternativeName(alt_names), critical=False)
        builder = builder.add_extension(_SERVER_USAGE, critical=False)
        return _sign_to_pem(builder, self.key)

    def issue_for_hosts(
        self, public_key: ec.EllipticCurvePublicKey, hosts: Iterable[str], lifetime_s: float
    ) -> bytes:
        """Issue a PEM serving certificate for DNS names that a user chose, with no subject.

        Call it only on a CA from `derive`. From the cluster's own CA, such a certificate could pass
        as a control node's.
        """
        builder = self._builder(x509.Name([]), public_key, self.clock(), lifetime_s)
        alt_names = x509.SubjectAlternativeName([x509.DNSName(host) for host in sorted(hosts)])
        builder = builder.add_extension(alt_names, critical=True)
        builder = builder.add_extension(_SERVER_USAGE, critical=False)
        return _sign_to_pem(builder, self.key)

    def certify(self, identity: Identity, csr_pem: bytes) -> bytes:
        """Issue a client certificate for the key in a CSR, ignoring the rest of the CSR.

        Raises ApiError (BadRequest) if the CSR is malformed or its key type is unsupported.
        """
        is_on_node = identity.node or identity.gateway
        lifetime_s = self.lifetimes.node_s if is_on_node else self.lifetimes.admin_s
        groups = tuple(group for group in identity.groups if group != AUTHENTICATED)
        return self.issue_client(
            Identity(identity.name, groups), _requested_key(csr_pem), lifetime_s
        )

    def admin(self, addresses: Iterable[str], cluster_id: str = "") -> Endpoint:
        """Return a client configuration with new administrator credentials.

        `addresses` are those of the control nodes' mutual TLS listeners.
        """
        key = keys.new()
        pem = self.issue_client(ADMIN, key.public_key(), self.lifetimes.admin_s)
        return Endpoint(tuple(addresses), self.pem, pem, keys.to_pem(key), cluster_id=cluster_id)

    def derive(self, name: str) -> CertificateAuthority:
        """Return a separate root CA whose key is derived from this CA's key.

        Every control node, and a cluster restored from a backup, therefore derives the same CA
        without storing another file. The certificates that it issues are backdated, because other
        machines check them against their own clocks. During a rotation, its bundle has a root for
        each trusted CA, of which the first signs everything. It does not follow later changes.
        """
        roots = [self._derive_root(self.only(ca), name) for ca in self.trust.certificates]
        first, trusted = roots[0], tuple(root.certificate for root in roots)
        bundle = replace(self.trust, certificates=trusted, issuer=first.certificate)
        return replace(first, bundle=bundle, keyring=tuple(root.key for root in roots))

    def _derive_root(self, parent: CertificateAuthority, name: str) -> CertificateAuthority:
        secret = parent.key.private_numbers().private_value.to_bytes(32, "big")
        seed = HKDF(hashes.SHA256(), 32, b"", f"authority {name}".encode()).derive(secret)
        # A 255-bit number is always below the order of the curve.
        key = ec.derive_private_key((int.from_bytes(seed, "big") >> 1) + 1, ec.SECP256R1())
        ca_cert = parent.certificate.x509
        start = ca_cert.not_valid_before_utc.timestamp()
        pem = _root_certificate(
            name, key, ca_cert.serial_number, start, parent.certificate.not_after
        )
        return CertificateAuthority(
            certificates.from_pem(pem),
            key,
            lambda: self.clock() - _CLOCK_SKEW_S,
            self.rng,
            self.lifetimes,
        )

    def _builder(
        self,
        subject: x509.Name,
        public_key: CertificatePublicKeyTypes,
        start: float,
        lifetime_s: float,
    ) -> x509.CertificateBuilder:
        serial_number = certificates.serial_number(
            int(self.clock() * 1000), self.rng.getrandbits(certificates.SERIAL_RANDOM_BITS)
        )
        if start > self.certificate.not_after:
            expiry = f"{_time(self.certificate.not_after):%Y-%m-%d}"
            message = f"the cluster's CA expired on {expiry}: check this machine's clock"
            raise ApiError(Reason.UNAVAILABLE, message)
        end = min(start + lifetime_s, self.certificate.not_after)
        builder = _certificate_builder(subject, self.certificate.x509.subject, public_key)
        builder = builder.serial_number(serial_number)
        builder = builder.not_valid_before(_time(start)).not_valid_after(_time(end))
        builder = builder.add_extension(x509.BasicConstraints(False, None), critical=True)
        return builder.add_extension(
            x509.AuthorityKeyIdentifier.from_issuer_public_key(self.key.public_key()),
            critical=False,
        )


def open_ca(
    directory: Path,
    clock: Callable[[], float],
    rng: SecureRandom,
    lifetimes: CertificateLifetimes = CertificateLifetimes(),
) -> CertificateAuthority:
    """Load the CA from a data directory, or create it if there is none.

    Raises ApiError, naming the file, if the key is missing or either file is corrupt or mismatched.
    An operator must fix that, because every certificate depends on the CA.
    """
    folder = directory / FOLDER
    certificate_path, key_path = directory / CERTIFICATE, folder / "ca.key"
    if not certificate_path.exists():
        # The certificate is written last, so without it nothing has been issued.
        ca = generate_ca("holdfast", clock, rng, lifetimes)
        save_ca(directory, ca.pem, ca.keyring_pem)
        return ca
    bundle = decode(certificate_path.read_bytes(), str(certificate_path))
    if not key_path.exists():
        raise ApiError(Reason.NOT_FOUND, f"{key_path} is missing: restore it from a backup")
    keyring = keys.all_from_pem(key_path.read_bytes(), str(key_path))
    if not has_keys(bundle, keyring):
        raise ApiError(Reason.BAD_REQUEST, f"{key_path} is not the key of {certificate_path}")
    return assemble_ca(bundle, keyring, clock, rng, lifetimes)


def assemble_ca(
    bundle: TrustBundle,
    keyring: tuple[keys.PrivateKey, ...],
    clock: Callable[[], float],
    rng: SecureRandom,
    lifetimes: CertificateLifetimes = CertificateLifetimes(),
) -> CertificateAuthority:
    """Return the CA for a bundle and a keyring that `has_keys` accepts."""
    serving = bundle.certificates[0]
    key = _key_of(serving, keyring)
    assert key is not None, "the keyring belongs to another bundle"
    return CertificateAuthority(serving, key, clock, rng, lifetimes, bundle, keyring)


def has_keys(bundle: TrustBundle, keyring: tuple[keys.PrivateKey, ...]) -> bool:
    """Return whether a keyring has the key of every CA in a bundle."""
    return all(_key_of(certificate, keyring) for certificate in bundle.certificates)


def _key_of(ca: Certificate, keyring: Iterable[keys.PrivateKey]) -> keys.PrivateKey | None:
    return next((key for key in keyring if key.public_key() == ca.x509.public_key()), None)


def generate_ca(
    name: str, clock: Callable[[], float], rng: SecureRandom, lifetimes: CertificateLifetimes
) -> CertificateAuthority:
    """Return a new root CA. It is backdated by its lifetime, in case the clock is far ahead."""
    key, now = keys.new(), clock()
    serial_number = certificates.serial_number(
        int(now * 1000), rng.getrandbits(certificates.SERIAL_RANDOM_BITS)
    )
    start = now - max(lifetimes.ca_s, _CLOCK_SKEW_S)
    pem = _root_certificate(name, key, serial_number, start, now + lifetimes.ca_s)
    return assemble_ca(decode(pem), (key,), clock, rng, lifetimes)


def _root_certificate(
    common_name: str, key: keys.PrivateKey, number: int, start: float, end: float
) -> bytes:
    """Return a self-signed CA certificate with serial `number`, valid from `start` to `end`."""
    name = _subject(Identity(common_name))
    builder = _certificate_builder(name, name, key.public_key()).serial_number(number)
    builder = builder.not_valid_before(_time(start)).not_valid_after(_time(end))
    builder = builder.add_extension(x509.BasicConstraints(True, 0), critical=True)
    return _sign_to_pem(builder.add_extension(_CA_KEY_USAGE, critical=True), key)


def save_ca(directory: Path, certificate_pem: bytes, key_pem: bytes) -> None:
    """Write a CA into a data directory, for `open_ca` to load. Raises OSError.

    The certificate is written last, so that it never exists without the key.
    """
    folder = directory / FOLDER
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    folder.chmod(0o700)
    credentials.write_private(folder / "ca.key", key_pem)
    credentials.write_private(directory / CERTIFICATE, certificate_pem)


_CA_KEY_USAGE = x509.KeyUsage(
    digital_signature=False,
    content_commitment=False,
    key_encipherment=False,
    data_encipherment=False,
    key_agreement=False,
    key_cert_sign=True,
    crl_sign=True,
    encipher_only=False,
    decipher_only=False,
)


def _certificate_builder(
    subject: x509.Name, issuer: x509.Name, public_key: CertificatePublicKeyTypes
) -> x509.CertificateBuilder:
    builder = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer)
    return builder.public_key(public_key).add_extension(
        x509.SubjectKeyIdentifier.from_public_key(public_key), critical=False
    )


def _requested_key(csr_pem: bytes) -> ec.EllipticCurvePublicKey:
    if len(csr_pem) > REQUEST_BYTES_MAX:
        raise ApiError(
            Reason.BAD_REQUEST, f"the signing request is larger than {REQUEST_BYTES_MAX} bytes"
        )
    try:
        request = x509.load_pem_x509_csr(csr_pem)
        key, signed = request.public_key(), request.is_signature_valid
    except ValueError:
        raise ApiError(
            Reason.BAD_REQUEST, "csr_pem is not a certificate signing request in PEM form"
        ) from None
    if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
        raise ApiError(Reason.BAD_REQUEST, "csr_pem: the key is not an elliptic curve P-256 key")
    if not signed:
        raise ApiError(Reason.BAD_REQUEST, "csr_pem is not signed by its own key")
    return key


def _subject(identity: Identity) -> x509.Name:
    groups = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in identity.groups]
    return x509.Name([*groups, x509.NameAttribute(NameOID.COMMON_NAME, identity.name)])


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _time(seconds: float) -> datetime:
    return datetime.fromtimestamp(seconds, UTC)


def _sign_to_pem(builder: x509.CertificateBuilder, key: keys.PrivateKey) -> bytes:
    certificate = builder.sign(key, hashes.SHA256())
    return certificate.public_bytes(Encoding.PEM)
