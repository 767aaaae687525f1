"""Serve the dashboard's static files, with the headers that confine the page."""

from __future__ import annotations

import hashlib
from pathlib import Path
from typing import NamedTuple

from holdfast.control.rest.messages import TEXT, RestRequest, RestResponse
from holdfast.control.rest.nonresource.etags import cacheable_response, page_not_found

DIRECTORY = Path(__file__).with_name("static")
_POLICY = (
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self' 'unsafe-inline'",  # The terminal and the editor generate their styles.
    "img-src 'self' data:",
    "font-src 'self'",
    "connect-src 'self'",
    "frame-ancestors 'none'",
    "base-uri 'none'",
    "form-action 'none'",
)
SECURITY_HEADERS = {
    "Content-Security-Policy": "; ".join(_POLICY),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "no-referrer",
    "X-Content-Type-Options": "nosniff",
}
_CONTENT_TYPES = {
    ".css": "text/css; charset=utf-8",
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".svg": "image/svg+xml",
    ".txt": TEXT,
}


class StaticFile(NamedTuple):
    """A file of the dashboard."""

    data: bytes
    content_type: str
    etag: str


def load_files(directory: Path = DIRECTORY) -> dict[str, StaticFile]:
    """Read all files, by their relative paths. No request's path ever reaches the file system."""
    files = {}
    for path in directory.rglob("*"):
        if path.suffix in _CONTENT_TYPES and path.is_file():
            data = path.read_bytes()
            files[path.relative_to(directory).as_posix()] = StaticFile(
                data, _CONTENT_TYPES[path.suffix], hashlib.sha256(data).hexdigest()[:32]
            )
    return files


def file_response(files: dict[str, StaticFile], request: RestRequest, path: str) -> RestResponse:
    """Return the file at a relative path. Raises ApiError unless the method is GET or HEAD."""
    file = files.get(path or "index.html")
    if file is None:
        return page_not_found()
    response = cacheable_response(request, file.data, file.etag, file.content_type)
    # The names do not change with the contents, so a browser must ask again after an upgrade.
    response.headers = {**response.headers, **SECURITY_HEADERS, "Cache-Control": "no-cache"}
    return response
