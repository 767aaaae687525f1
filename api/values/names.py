"""Syntax validation of names, label keys and values, ports, paths and IP addresses.

Each validator returns the violated rule as a clause ("must be no more than 63 bytes"), or "" if the
value is valid. The rules come from RFC 1123, RFC 6335 (port names) and apimachinery's
util/validation. Validators for values that repeat across objects, such as label keys, are cached.
The validator for object names is not, because names rarely repeat.

The module also expands short container image names.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

import ipaddress
import re

from holdfast.system.structures.sized_caches import sized_cache

LABEL_BYTES_MAX = 63
SUBDOMAIN_BYTES_MAX = 253
HUB, HUB_KEY = "docker.io", "index.docker.io"
"""The default image registry, and its name in Docker credential files."""

_LABEL = re.compile(r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?")
_LABEL_1035 = re.compile(r"[a-z](?:[-a-z0-9]*[a-z0-9])?")
_SUBDOMAIN = re.compile(r"[a-z0-9](?:[-a-z0-9]*[a-z0-9])?(?:\.[a-z0-9](?:[-a-z0-9]*[a-z0-9])?)*")
_LOOSE_LABEL = r"_?[a-z0-9](?:[-_a-z0-9]*[a-z0-9])?"
_LOOSE_SUBDOMAIN = re.compile(rf"{_LOOSE_LABEL}(?:\.{_LOOSE_LABEL})*")
_QUALIFIED = re.compile(r"(?:[A-Za-z0-9][-A-Za-z0-9_.]*)?[A-Za-z0-9]")
_CONFIG_KEY = re.compile(r"[-._a-zA-Z0-9]+")
_ENV = re.compile(r"[ -<>-~]+")
_HEADER = re.compile(r"[-A-Za-z0-9]+")
_URL_PATH = re.compile(r"(?:[A-Za-z0-9/\-._~!$&'()*+,;=:]|%[0-9a-fA-F]{2})+")
_PORT = re.compile(r"[a-z0-9-]+")

_LABEL_RULE = (
    "a lowercase RFC 1123 label must consist of lower case alphanumeric characters or '-', "
    "and must start and end with an alphanumeric character (e.g. 'my-name', or '123-abc')"
)
_LABEL_1035_RULE = (
    "a DNS-1035 label must consist of lower case alphanumeric characters or '-', start with an "
    "alphabetic character, and end with an alphanumeric character (e.g. 'my-name', or 'abc-123')"
)
_SUBDOMAIN_RULE = (
    "a lowercase RFC 1123 subdomain must consist of lower case alphanumeric characters, '-' or "
    "'.', and must start and end with an alphanumeric character (e.g. 'example.com')"
)
_QUALIFIED_RULE = (
    "must consist of alphanumeric characters, '-', '_' or '.', and must start and end with an "
    "alphanumeric character (e.g. 'MyName', or 'my.name', or '123-abc')"
)


def _too_long(bytes_max: int) -> str:
    return f"must be no more than {bytes_max} bytes"


@sized_cache(4096)
def label(text: str) -> str:
    """Validate an RFC 1123 DNS label, used for namespaces, containers, volumes and host names."""
    if len(text) > LABEL_BYTES_MAX:
        return _too_long(LABEL_BYTES_MAX)
    return "" if _LABEL.fullmatch(text) else _LABEL_RULE


@sized_cache(4096)
def label_1035(text: str) -> str:
    """Validate an RFC 1035 DNS label, which starts with a letter. CRD names and versions use it."""
    if len(text) > LABEL_BYTES_MAX:
        return _too_long(LABEL_BYTES_MAX)
    return "" if _LABEL_1035.fullmatch(text) else _LABEL_1035_RULE


def service(text: str) -> str:
    """Validate a Service name: a DNS label, which may start with a digit."""
    return label(text)


def subdomain(text: str) -> str:
    """Validate an RFC 1123 DNS subdomain, which is the rule for most object names."""
    if len(text) > SUBDOMAIN_BYTES_MAX:
        return _too_long(SUBDOMAIN_BYTES_MAX)
    return "" if _SUBDOMAIN.fullmatch(text) else _SUBDOMAIN_RULE


def path_segment(text: str) -> str:
    """Validate a name that only has to be usable as one segment of a URL path.

    This rule applies, for example, to the names of RBAC objects, APIServices and HPA metrics.
    """
    if text in (".", ".."):
        return f"may not be '{text}'"
    return next((f"may not contain '{mark}'" for mark in "/%" if mark in text), "")


def domain_path(text: str) -> str:
    """Validate a domain-prefixed path such as "acme.io/foo"."""
    domain, _, path = text.partition("/")
    if not domain or not path:
        return 'must be a domain-prefixed path (such as "acme.io/foo")'
    return subdomain(domain) or ("" if _URL_PATH.fullmatch(path) else "Invalid path")


def search_domain(text: str) -> str:
    """Validate a DNS search domain. Underscores are allowed, because other systems use them."""
    if len(text) > SUBDOMAIN_BYTES_MAX:
        return _too_long(SUBDOMAIN_BYTES_MAX)
    if _LOOSE_SUBDOMAIN.fullmatch(text):
        return ""
    return _SUBDOMAIN_RULE.replace("'-' or '.'", "'_', '-' or '.'")


@sized_cache(4096)
def qualified(text: str) -> str:
    """Validate a qualified name with an optional DNS prefix.

    The keys of labels, annotations and taints are qualified names, and so are finalizers.
    """
    prefix, slash, name = text.rpartition("/")
    if slash and not prefix:
        return "prefix part must be non-empty"
    if slash and "/" in prefix:
        return (
            "a qualified name " + _QUALIFIED_RULE + " with an optional DNS subdomain prefix and "
            "'/' (e.g. 'example.com/MyName')"
        )
    if slash and (violation := subdomain(prefix)):
        return "prefix part " + violation
    if not name:
        return "name part must be non-empty"
    if len(name) > LABEL_BYTES_MAX:
        return "name part " + _too_long(LABEL_BYTES_MAX)
    return "" if _QUALIFIED.fullmatch(name) else "name part " + _QUALIFIED_RULE


@sized_cache(4096)
def label_value(text: str) -> str:
    """Validate a label value, which is empty or follows the rule for the name part of a key."""
    if len(text) > LABEL_BYTES_MAX:
        return _too_long(LABEL_BYTES_MAX)
    if not text or _QUALIFIED.fullmatch(text):
        return ""
    return "a valid label must be an empty string or " + _QUALIFIED_RULE.removeprefix("must ")


@sized_cache(4096)
def config_key(text: str) -> str:
    """Validate a ConfigMap or Secret key, which becomes a file name."""
    if len(text) > SUBDOMAIN_BYTES_MAX:
        return _too_long(SUBDOMAIN_BYTES_MAX)
    if not _CONFIG_KEY.fullmatch(text):
        return (
            "a valid config key must consist of alphanumeric characters, '-', '_' or '.' "
            "(e.g. 'key.name', or 'KEY_NAME', or 'key-name')"
        )
    if text in (".", "..") or text.startswith(".."):
        return "must not start with '..' and must not be '.'"
    return ""


@sized_cache(4096)
def env(text: str) -> str:
    """Validate the name of an environment variable."""
    if _ENV.fullmatch(text):
        return ""
    return (
        "a valid environment variable name must consist only of printable ASCII characters "
        "other than '='"
    )


@sized_cache(4096)
def port_name(text: str) -> str:
    """Validate the name of a container port (RFC 6335, section 5.1)."""
    if len(text) > 15:
        return "must be no more than 15 characters"
    if not _PORT.fullmatch(text):
        return "must contain only alpha-numeric characters (a-z, 0-9), and hyphens (-)"
    if "--" in text:
        return "must not contain consecutive hyphens"
    if text[0] == "-" or text[-1] == "-":
        return "must not begin or end with a hyphen"
    if not any(character.isalpha() for character in text):
        return "must contain at least one letter (a-z)"
    return ""


def header(text: str) -> str:
    """Validate the name of an HTTP header."""
    if _HEADER.fullmatch(text):
        return ""
    return "a valid HTTP header must consist of alphanumeric characters or '-'"


def port(number: int) -> str:
    """Validate a port number."""
    return "" if 0 < number < 65536 else "must be between 1 and 65535, inclusive"


@sized_cache(4096)
def ip(text: str) -> str:
    """Validate an IPv4 or IPv6 address."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
    return "" if "%" not in text else "must be an IP address without a zone"


def unmapped_ip(text: str) -> str:
    """Validate an IP address, rejecting IPv4-mapped IPv6 addresses such as ::ffff:10.9.8.7."""
    if problem := ip(text):
        return problem
    is_mapped = ":" in text and ipaddress.IPv6Address(text).ipv4_mapped is not None
    return "must not be an IPv4-mapped IPv6 address" if is_mapped else ""


def ipv6(text: str) -> str:
    """Validate an IPv6 address in canonical form."""
    if problem := unmapped_ip(text) if ":" in text else "must be an IPv6 address":
        return problem
    canonical = str(ipaddress.IPv6Address(text))
    return "" if text == canonical else f'must be in canonical form ("{canonical}")'


def ipv4(text: str) -> str:
    """Validate an IPv4 address."""
    return "must be an IPv4 address" if ip(text) or ":" in text else ""


@sized_cache(4096)
def cidr(text: str) -> str:
    """Validate a network in CIDR notation, such as 10.244.3.0/24."""
    try:
        ipaddress.ip_network(text)
    except ValueError:
        return "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
    return "" if "/" in text else "must be a valid CIDR value, (e.g. 10.9.8.0/24)"


def relative_path(text: str) -> str:
    """Validate a path inside a volume, which must be relative and must not contain ".."."""
    if text.startswith("/"):
        return "must be a relative path"
    return no_upward(text)


def no_upward(text: str) -> str:
    """Validate that a path has no ".." element."""
    return "must not contain '..'" if ".." in text.split("/") else ""


STORED_IMAGES = "holdfast.internal/"
"""The start of the name of an image that the cluster keeps in a pod's own namespace."""


def image_on_node(namespace: str, image: str) -> str:
    """Return the runtime's name for a pod's image. A stored image's includes the namespace."""
    if not image.startswith(STORED_IMAGES):
        return image
    name = image_name(image).removeprefix(STORED_IMAGES)
    # A node gets only its own platform's manifest, which may have another digest.
    return f"{STORED_IMAGES}{namespace}/{name.replace('@sha256:', ':_')}"


def image_repository(image: str) -> str:
    """Return an image's full name without tag or digest: docker.io/library/nginx for "nginx:1"."""
    name = image.partition("@")[0]
    folder, slash, last = name.rpartition("/")
    name = folder + slash + last.partition(":")[0]
    domain, slash, rest = name.partition("/")
    is_domain = "." in domain or ":" in domain or domain == "localhost" or domain.lower() != domain
    if not slash or not is_domain:
        domain, rest = HUB, name
    if domain in (HUB, HUB_KEY):
        return f"{HUB}/{rest if '/' in rest else f'library/{rest}'}"
    return f"{domain}/{rest}"


def image_name(image: str) -> str:
    """Return an image's name as a runtime lists it: docker.io/library/nginx:latest for "nginx"."""
    name, separator, digest = image.partition("@")
    if separator:
        return f"{image_repository(image)}@{digest}"
    tag = name.rpartition("/")[2].partition(":")[2]
    return f"{image_repository(image)}:{tag or 'latest'}"
