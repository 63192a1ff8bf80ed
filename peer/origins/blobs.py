"""Lists and reads Azure blobs with Azure's own client, which adlfs has set up."""

from __future__ import annotations

from typing import Any


async def blobs_below(files: Any, top: str) -> list[dict[str, Any]]:
    """List the blobs below ``top``. adlfs lists the marker ``a/`` as the file ``a``, and nothing
    below a prefix that is the name of a blob too."""
    container, _, key = top.partition("/")
    rows = []
    async with files.service_client.get_container_client(container=container) as client:
        async for blob in client.list_blobs(key and f"{key}/", include=["metadata"]):
            marks = {name.lower(): value for name, value in (blob.metadata or {}).items()}
            if "true" not in (marks.get("hdi_isfolder"), marks.get("is_directory")):
                name = f"{container}/{blob.name}"
                evidence = {"etag": blob.etag, "last_modified": blob.last_modified}
                rows.append({"name": name, "type": "file", "size": blob.size, **evidence})
    return rows


async def read_blob(files: Any, place: str, start: int, size: int) -> bytes:
    """Read a range of a blob, and close the connection if the read is cancelled. Azure's client
    leaves it open, and adlfs gives no access to it."""
    container, key, version = files.split_path(files._strip_protocol(place))
    timeouts = getattr(files, "_timeout_kwargs", {})  # from the user's fsspec settings
    replies: list[Any] = []
    try:
        async with files.service_client.get_blob_client(container=container, blob=key) as client:
            body = await client.download_blob(
                start, size, version_id=version, raw_response_hook=replies.append, **timeouts
            )
            return bytes(await body.readall())
    finally:
        for reply in replies:  # the connection of a complete reply is back in its pool already
            reply.http_response.internal_response.close()
