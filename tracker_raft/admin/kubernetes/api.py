"""The three requests to the Kubernetes API that the pods need, with their service account."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

import urllib3

from tracker_raft.config import Address
from tracker_raft.errors import Conflict, LocalError, Unavailable

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
REQUEST_S: Final = 5.0


class Secret(NamedTuple):
    name: str
    version: str
    data: Mapping[str, bytes]

    def __repr__(self) -> str:
        return f"<Secret {self.name} with {sorted(self.data)}>"


class KubernetesApi:
    """``account``: a directory with the files ``token``, ``namespace`` and ``ca.crt``. Requests
    raise :class:`Unavailable`, whose text never has the content of a Secret."""

    def __init__(self, url: str, account: Path) -> None:
        self._url = url
        self._account = account

    @classmethod
    def of_this_pod(cls) -> Self:
        """Raises :class:`LocalError` outside a pod."""
        host = os.environ.get("KUBERNETES_SERVICE_HOST")
        if not host:
            raise LocalError("KUBERNETES_SERVICE_HOST is not set; this command runs only in a pod")
        port = int(os.environ.get("KUBERNETES_SERVICE_PORT", "443"))
        return cls(f"https://{Address(host, port)}", ACCOUNT)

    def secret(self, name: str) -> Secret:
        found = self._request("GET", self._path_of(name))
        data = {key: base64.b64decode(value) for key, value in (found.get("data") or {}).items()}
        return Secret(name, found["metadata"]["resourceVersion"], data)

    def change(self, secret: Secret, changes: Mapping[str, bytes | None]) -> None:
        """Set keys of ``secret``; None removes one. Raises :class:`Conflict` if somebody else has
        changed it since it was read."""
        data = {
            key: None if value is None else base64.b64encode(value).decode()
            for key, value in changes.items()
        }
        patch = {"metadata": {"resourceVersion": secret.version}, "data": data}
        self._request("PATCH", self._path_of(secret.name), patch)

    def node_labels(self, node: str) -> dict[str, str]:
        return dict(self._request("GET", f"nodes/{node}")["metadata"].get("labels") or {})

    def _path_of(self, secret: str) -> str:
        return f"namespaces/{self._read('namespace')}/secrets/{secret}"

    def _read(self, name: str) -> str:
        """Read each time, because the kubelet replaces the token."""
        try:
            return (self._account / name).read_text(encoding="ascii").strip()
        except OSError as error:
            raise Unavailable(f"the pod has no service account: {error}") from error

    def _request(self, method: str, path: str, patch: object = None) -> Any:
        headers = {
            "Authorization": f"Bearer {self._read('token')}",
            "Content-Type": "application/merge-patch+json",
        }
        try:
            with urllib3.PoolManager(ca_certs=str(self._account / "ca.crt")) as pool:
                answer = pool.request(
                    method,
                    f"{self._url}/api/v1/{path}",
                    body=None if patch is None else json.dumps(patch),
                    headers=headers,
                    timeout=REQUEST_S,
                    retries=False,
                )
            if answer.status == HTTPStatus.OK:
                return json.loads(answer.data)
        except (urllib3.exceptions.HTTPError, ValueError) as error:
            raise Unavailable(f"the Kubernetes API did not answer for {path}: {error}") from error
        said = f"the Kubernetes API answered {method} {path} with status {answer.status}"
        if answer.status == HTTPStatus.CONFLICT:
            raise Conflict(f"{said}: somebody else changed it first")
        if answer.status in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
            said += "; 'helm upgrade' restores the chart's Secrets and roles"
        raise Unavailable(said)
