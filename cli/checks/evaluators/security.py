"""Security checks: file permissions, certificates, join tokens and privileged pods.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath
from shlex import quote

from holdfast.api.kinds.cells import duration
from holdfast.api.values import times
from holdfast.cli.checks import facts
from holdfast.cli.checks.facts import CertificateSubject
from holdfast.cli.checks.results import CheckResult, failure, ok, problems_or, warning

DAY_S = 86400.0
TOKEN_LONG_S = 7 * DAY_S
"""A join token that stays valid for longer than this causes a warning."""
OVERDUE_SHARE = 5 / 6
"""The fraction of a node certificate's lifetime after which its renewal counts as overdue.

Renewal is due after two thirds of the lifetime.
"""
ADMIN_WARNING_S = 30 * DAY_S
"""The remaining lifetime of the administrator's certificate below which it causes a warning."""
CA_WARNING_S = 365 * DAY_S
"""The remaining lifetime of the CA certificate below which it causes a warning.

No certificate may expire after the CA certificate, so new certificates get shorter lifetimes as the
CA's expiry nears.
"""
SYSTEM_PATHS = ("/boot", "/dev", "/etc", "/proc", "/root", "/run", "/sys", "/usr", "/var/lib")
"""Host paths where write access is enough to become root on the machine."""
LOOPBACK = ("127.", "localhost", "[::1]")
_GROUP_OR_OTHER_WRITE = 0o022


def check_files(fact: facts.FilesFact) -> list[CheckResult]:
    """Check that only a file's owner can read a secret, or modify a file that root executes."""
    problems: list[CheckResult] = []
    for file in fact.files:
        is_repairable = any(map(PurePosixPath(file.path).is_relative_to, fact.repairable))
        problems += (
            problem._replace(fix="run `holdfast repair` here") if is_repairable else problem
            for problem in _file_problems(file)
        )
    if fact.damaged_kubeconfig:
        path, why = fact.damaged_kubeconfig
        fix = f"`mv {path} {path}.damaged`; a running control node then writes a new one"
        problems.append(failure(f"the administrator's kubeconfig is unusable: {why}", fix))
    return problems_or(f"{len(fact.files)} checked, all with safe permissions", problems)


def _file_problems(file: facts.FileFact) -> Iterator[CheckResult]:
    if excess_bits := file.mode & ~file.allowed:
        access = "write" if excess_bits & _GROUP_OR_OTHER_WRITE else "read"
        message = f"others may {access} {file.path} (mode {file.mode:04o})"
        yield failure(message, f"`chmod {file.mode & file.allowed:04o} {quote(file.path)}`")
    if file.owner not in file.owners:
        message = f"{file.path} belongs to user {file.owner}"
        yield failure(message, f"`chown {file.owners[0]} {quote(file.path)}`")


def check_etcd(fact: facts.EtcdFact) -> list[CheckResult]:
    """Check that the connection to etcd is encrypted or local."""
    hosts = ", ".join(fact.hosts)
    if fact.encrypted or all(host.startswith(LOOPBACK) for host in fact.hosts):
        return [ok(f"on {hosts}, over an encrypted or local connection")]
    fix = "enable TLS in etcd, and add the options ca=, cert= and key= to --store"
    return [failure(f"every Secret is sent to {hosts} in plain text", fix)]


def check_certificates(fact: facts.CertificatesFact) -> list[CheckResult]:
    """Check that certificates are valid and renewed in time."""
    problems = [failure(message, "restore the file, or join again") for message in fact.damaged]
    for certificate in fact.certificates:
        problems += _certificate_problems(certificate, fact.now)
    if not fact.certificates:
        return problems
    first_to_expire = min(fact.certificates, key=lambda certificate: certificate.not_after)
    remaining = duration(first_to_expire.not_after - fact.now)
    return problems_or(
        f"the first one expires in {remaining} ({_describe_certificate(first_to_expire)})", problems
    )


def _certificate_problems(certificate: facts.CertificateFact, now: float) -> Iterator[CheckResult]:
    fix = _RENEWAL[certificate.subject].format(where=certificate.path)
    left_s, life_s = certificate.not_after - now, certificate.not_after - certificate.not_before
    if left_s <= 0:
        message = f"{_describe_certificate(certificate)} expired {duration(-left_s)} ago"
        yield failure(message, _FIX_AFTER_EXPIRY.get(certificate.subject, fix))
    elif certificate.not_before > now:
        valid_from = times.time_text(int(certificate.not_before))
        message = (
            f"{_describe_certificate(certificate)} is not valid until {valid_from}, which is later "
            "than this machine's clock"
        )
        yield failure(message, "correct the clock")
    elif left_s < _warning_threshold_s(certificate.subject, life_s):
        yield warning(f"{_describe_certificate(certificate)} expires in {duration(left_s)}", fix)


def _warning_threshold_s(subject: CertificateSubject, lifetime_s: float) -> float:
    """Return the remaining lifetime below which a certificate causes a warning."""
    if subject is CertificateSubject.NODE:
        return lifetime_s * (1 - OVERDUE_SHARE)
    return CA_WARNING_S if subject is CertificateSubject.CA else ADMIN_WARNING_S


_RENEWAL = {
    CertificateSubject.NODE: "its agent should have renewed it: check that `holdfast node` "
    "can reach a control node",
    CertificateSubject.ADMIN: "run `holdfast certificate renew`, which rewrites {where}",
    CertificateSubject.CA: "replace it with `holdfast cluster rotate-ca`",
}
_FIX_AFTER_EXPIRY = {
    CertificateSubject.NODE: "its agent renews it once it reaches a control node, but a node that "
    "was removed needs a new token (`holdfast token create`)",
    CertificateSubject.ADMIN: "copy the kubeconfig of a running control node",
    CertificateSubject.CA: "check the clock, or else create a new cluster",
}


def _describe_certificate(certificate: facts.CertificateFact) -> str:
    return f"the {certificate.subject}'s certificate {certificate.path}"


def check_tokens(fact: facts.TokensFact) -> list[CheckResult]:
    """Check for join tokens that are valid for too long or admit too many control nodes."""
    problems = []
    for token in fact.tokens:
        fix = f"`holdfast token revoke {token.id}`; create a new one when you need it"
        if token.left_s > TOKEN_LONG_S:
            problems.append(warning(f"token {token.id} is valid for {duration(token.left_s)}", fix))
        elif token.control and token.uses_left != 1:
            count = "any number of" if token.uses_left < 0 else token.uses_left
            message = f"token {token.id} admits {count} control nodes, which hold every secret"
            problems.append(warning(message, fix))
    ok_message = (
        f"{len(fact.tokens)} valid for less than a week" if fact.tokens else "no valid tokens"
    )
    return problems_or(ok_message, problems)


def check_pods(fact: facts.PodsFact) -> list[CheckResult]:
    """Check for pods with root-equivalent access to their node. Pods in kube-system are exempt."""
    fix = "remove the privilege, or run the pod in kube-system if it manages the node"
    problems = (
        warning(f"pod {pod.namespace}/{pod.name} {' and '.join(rights)}", fix)
        for pod in fact.pods
        if pod.namespace != "kube-system" and (rights := list(_privileges(pod)))
    )
    return problems_or("no pod outside kube-system has root access to its node", problems)


def _privileges(pod: facts.PodFact) -> Iterator[str]:
    if pod.privileged:
        yield f"is privileged ({', '.join(pod.privileged)})"
    for host_path in pod.writes:
        path = PurePosixPath(host_path)
        if path == PurePosixPath("/") or any(
            path.is_relative_to(system_path) for system_path in SYSTEM_PATHS
        ):
            yield f"writes to {host_path} of its node"
