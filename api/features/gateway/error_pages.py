"""Reads the ConfigMap with which a namespace replaces the gateway's error pages.

Pure module: no I/O, clock or randomness.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from holdfast.api.errors import ApiError
from holdfast.api.rpc.v1.gateways_pb2 import ErrorPages
from holdfast.api.values.text_input import decode_text

if TYPE_CHECKING:
    from holdfast.api.core.v1.core_pb2 import ConfigMap

CONFIG_MAP = "holdfast-error-pages"
PAGE_BYTES_MAX = 12 << 10
"""The limit on a page in UTF-8. The whole response must fit into one of HAProxy's buffers."""
_FIELDS = {"error.html": "error_html", "maintenance.html": "maintenance_html"}
_UNKNOWN_KEYS_SHOWN_MAX = 3


def parse(config_map: ConfigMap) -> tuple[ErrorPages, list[str]]:
    """Return the usable pages, and sentences about the keys that are ignored."""
    pages, complaints = ErrorPages(namespace=config_map.metadata.namespace), {}
    for key, field in _FIELDS.items():
        data = config_map.binaryData.get(key) or config_map.data.get(key, "").encode()
        try:
            setattr(pages, field, _decode(data))
        except ValueError as error:
            complaints[key] = str(error)
    unknown = {*config_map.data, *config_map.binaryData} - _FIELDS.keys()
    for key in sorted(unknown)[:_UNKNOWN_KEYS_SHOWN_MAX]:
        complaints[key] = f"is neither {' nor '.join(_FIELDS)}"
    return pages, [
        f'The key "{key}" of the ConfigMap {CONFIG_MAP} {complaint}, so it is ignored'
        for key, complaint in complaints.items()
    ]


def _decode(data: bytes) -> str:
    try:
        text = decode_text(data)
    except ApiError as error:
        raise ValueError(f"cannot be read ({error.message})") from None
    if (size_bytes := len(text.encode())) > PAGE_BYTES_MAX:
        raise ValueError(f"has {size_bytes} bytes, but may have at most {PAGE_BYTES_MAX}")
    return text
