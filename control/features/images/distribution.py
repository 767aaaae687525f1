"""OCI's distribution API under /v2/ of the REST port, for docker, podman, buildah and skopeo.

A repository's name begins with its namespace. A client presents its certificate, or a token as the
password. An upload stays on the control node at which it began.
"""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import AsyncIterable, Awaitable, Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING

import orjson

from holdfast.api.errors import ApiError, Reason, tolerating
from holdfast.api.features.images import images, oci
from holdfast.api.images.v1.images_pb2 import ImageBlob, StoredImage
from holdfast.api.rpc.v1.image_store_pb2 import CommitImageRequest
from holdfast.api.values import names
from holdfast.control.audit import recording
from holdfast.control.features.images import policy
from holdfast.control.features.images.store import with_digest
from holdfast.control.rest.messages import RestRequest, RestResponse

if TYPE_CHECKING:
    from holdfast.api.client import Client
    from holdfast.control.access.request_credentials import RequestCredentials
    from holdfast.control.cache import Cache
    from holdfast.control.features.images.component import ImageComponent
    from holdfast.control.features.images.replication import BlobReplicator
    from holdfast.control.rest.handler import BodyReader, HandlerDependencies

_PATH = re.compile(r"/v2/([^/]+)/(.+)/(blobs/uploads|blobs|manifests|tags)/([^/]*)")
_RANGE = re.compile(r"bytes=([0-9]{0,18})-([0-9]{0,18})")
_VERSION = {"Docker-Distribution-API-Version": "registry/2.0"}
_DIGEST = "Docker-Content-Digest"
_CODES = {
    Reason.UNAUTHORIZED: "UNAUTHORIZED",
    Reason.FORBIDDEN: "DENIED",
    Reason.METHOD_NOT_ALLOWED: "UNSUPPORTED",
    Reason.TOO_MANY_REQUESTS: "TOOMANYREQUESTS",
}
_SUBJECTS = {"blobs/uploads": "BLOB_UPLOAD", "blobs": "BLOB", "manifests": "MANIFEST"}


async def serve(
    component: ImageComponent, deps: HandlerDependencies, request: RestRequest, read: BodyReader
) -> RestResponse:
    """Authenticate, authorize and answer a request."""
    part, cache = "", component.manager.cache
    try:
        credentials = _with_password_as_token(request.credentials)
        caller = await deps.authenticate(credentials)
        if request.path == "/v2/":
            return RestResponse(b"{}", headers=_VERSION)
        namespace, repository, part, reference = _parse(request.path)
        is_read = request.method in ("GET", "HEAD") and part != "blobs/uploads"
        await deps.verbs.barrier()
        verb = "get" if is_read else "create"
        policy.require(cache, caller, verb, namespace)
        blobs, leader = await component.blobs(), deps.leader.as_caller(credentials)
        call = _RepositoryCall(cache, blobs, leader, request, read, namespace, repository)
        handlers: dict[str, Callable[[str], Awaitable[RestResponse]]] = {
            "blobs/uploads": call.upload,
            "blobs": call.blob,
            "manifests": call.manifest,
            "tags": call.tags,
        }
        # Docker sends all layers at once, and retries a 429 only a few times without a pause.
        await blobs.store.wait_for_place(namespace)
        with contextlib.ExitStack() as stack:
            stack.enter_context(blobs.store.transfer(namespace))
            # Access may have been revoked during the wait.
            policy.require(cache, await deps.authenticate(credentials), verb, namespace)
            response = await handlers[part](reference)
            response.close = stack.pop_all().close
            return response
    except ApiError as error:
        recording.record_error(error)
        return _error_response(error, part)


def _parse(path: str) -> tuple[str, ...]:
    match = _PATH.fullmatch(path)
    if match is None or images.name_problem(f"{names.STORED_IMAGES}{match[2]}:tag"):
        raise ApiError(Reason.NOT_FOUND, "name an image as HOST/NAMESPACE/NAME, in lowercase")
    return match.groups()


def _with_password_as_token(credentials: RequestCredentials) -> RequestCredentials:
    scheme, _, encoded = (credentials.authorization or "").partition(" ")
    token = ""
    if scheme.lower() == "basic":
        with contextlib.suppress(ValueError):
            token = base64.b64decode(encoded).decode("ascii").partition(":")[2]
        credentials = credentials._replace(authorization=f"Bearer {token}" if token else None)
    if not (credentials.authorization or credentials.certificate):
        message = "run `holdfast image login`, or log in with a token as the password"
        raise ApiError(Reason.UNAUTHORIZED, message)
    return credentials


def _error_response(error: ApiError, part: str) -> RestResponse:
    suffix = "UNKNOWN" if error.reason is Reason.NOT_FOUND else "INVALID"
    code = _CODES.get(error.reason) or f"{_SUBJECTS.get(part, 'NAME')}_{suffix}"
    code = code.replace("BLOB_INVALID", "DIGEST_INVALID")
    body = orjson.dumps({"errors": [{"code": code, "message": error.message}]})
    challenge = {"WWW-Authenticate": 'Basic realm="holdfast"'} if error.code == 401 else {}
    return RestResponse(body, status=error.code, headers=_VERSION | challenge)


@dataclass
class _RepositoryCall:
    """An authorized request. The methods take the path's last element, and raise ApiError."""

    cache: Cache
    blobs: BlobReplicator
    leader: Client
    request: RestRequest
    read: BodyReader
    namespace: str
    repository: str

    async def blob(self, digest: str, media_type: str = "application/octet-stream") -> RestResponse:
        self.request.require_method("GET", "HEAD")
        size = await self.blobs.ensure(self.namespace, digest)
        start, end, status, headers = 0, size, 200, {_DIGEST: digest, "Accept-Ranges": "bytes"}
        if (match := _RANGE.fullmatch(self.request.headers.get("Range", ""))) and any(
            match.groups()
        ):
            first, last = match.groups()
            start = int(first) if first else max(size - int(last), 0)
            end = min(int(last) + 1, size) if first and last else size
            if start >= end:
                return RestResponse(b"", status=416, headers={"Content-Range": f"bytes */{size}"})
            status, headers["Content-Range"] = 206, f"bytes {start}-{end - 1}/{size}"
        body = self.blobs.store.read(self.namespace, digest, start)
        return RestResponse(body, media_type, status, headers, length=end - start)

    async def upload(self, upload: str) -> RestResponse:
        request, store = self.request, self.blobs.store
        if not upload:
            request.require_method("POST")
            with tolerating(Reason.NOT_FOUND, Reason.BAD_REQUEST):
                # A namespace's repositories share their blobs, and `from` reaches no other's.
                await self.blobs.ensure(self.namespace, request.parameter("mount"))
                return self._created("blobs", request.parameter("mount"))
            return await self._append(store.new_upload())
        request.require_method("GET", "PATCH", "PUT", "DELETE")
        size = (await store.engine.uploads(store.scope(self.namespace))).get(upload)
        if size is None:
            message = f"the control node {store.name} has no such upload: push again"
            raise ApiError(Reason.NOT_FOUND, message)
        if request.method == "DELETE":
            await store.abort(self.namespace, upload)
        if request.method in ("GET", "DELETE"):
            return self._progress(upload, size, 204)
        if request.headers.get("Content-Range", str(size)).partition("-")[0] != str(size):
            return self._progress(upload, size, 416)
        if request.method == "PUT" and not request.parameter("digest"):
            raise ApiError(Reason.BAD_REQUEST, "the parameter digest is missing")
        return await self._append(upload)

    async def manifest(self, reference: str) -> RestResponse:
        separator = "@" if ":" in reference else ":"
        image = f"{names.STORED_IMAGES}{self.repository}{separator}{reference}"
        if self.request.method != "PUT":
            self.request.require_method("GET", "HEAD")
            _, blob = policy.find(self.cache, self.namespace, image)
            return await self.blob(blob.digest, blob.mediaType)
        data = await self._read_manifest()
        media_type = self.request.headers.get("Content-Type", oci.MANIFEST).partition(";")[0]
        blob = ImageBlob(digest=oci.digest_of(data), size=len(data), mediaType=media_type)
        await self.blobs.store.add(self.namespace, with_digest(data, blob.digest))
        request = CommitImageRequest(namespace=self.namespace, image=image, manifest=blob)
        await self.leader.unary(
            f"/{images.SERVICE}/Commit",
            request,
            StoredImage.FromString,
            timeout_s=images.TRANSFER_S,
        )
        return self._created("manifests", blob.digest)

    async def tags(self, _list: str) -> RestResponse:
        self.request.require_method("GET")
        prefix = f"{names.STORED_IMAGES}{self.repository}:"
        every = (
            each.message.spec.image for each in self.cache.list(images.RESOURCE, self.namespace)
        )
        tags = sorted(image.removeprefix(prefix) for image in every if image.startswith(prefix))
        later = [tag for tag in tags if tag > self.request.parameter("last")]
        page, headers = later[: self.request.number("n")], {}
        if page and page != later:
            headers["Link"] = (
                f'<{self._url("tags/list")}?n={len(page)}&last={page[-1]}>; rel="next"'
            )
        name = f"{self.namespace}/{self.repository}"
        return RestResponse(orjson.dumps({"name": name, "tags": page}), headers=headers)

    async def _read_manifest(self) -> bytes:
        """Return the body, which may be larger than those of the Kubernetes API."""
        if self.request.stream is None:
            return await self.read()
        data = bytearray()
        async for part in self.request.stream():
            data += part
            if len(data) > oci.JSON_BYTES_MAX:
                raise ApiError(Reason.TOO_LARGE, f"a manifest may have {oci.JSON_BYTES_MAX} bytes")
        return bytes(data)

    async def _append(self, upload: str) -> RestResponse:
        digest, stream = self.request.parameter("digest"), self.request.stream
        body: AsyncIterable[bytes] | bytes = stream() if stream else await self.read()
        size = await self.blobs.store.append(self.namespace, upload, with_digest(body, digest))
        return self._created("blobs", digest) if digest else self._progress(upload, size, 202)

    def _progress(self, upload: str, size: int, status: int) -> RestResponse:
        headers = {
            "Location": self._url(f"blobs/uploads/{upload}"),
            "Range": f"0-{max(size - 1, 0)}",
            "Docker-Upload-UUID": upload,
        }
        return RestResponse(b"", status=status, headers=headers)

    def _created(self, part: str, digest: str) -> RestResponse:
        headers = {"Location": self._url(f"{part}/{digest}"), _DIGEST: digest}
        return RestResponse(b"", status=201, headers=headers)

    def _url(self, rest: str) -> str:
        return f"/v2/{self.namespace}/{self.repository}/{rest}"
