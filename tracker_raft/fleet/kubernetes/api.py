"""The requests to the Kubernetes API that the pods need, with their service account."""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Iterator, Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final, NamedTuple, Self
from urllib.parse import urlencode

import urllib3

from tracker_raft.config import Address
from tracker_raft.errors import Conflict, LocalError, Unavailable
from tracker_raft.support.net.paced_http import make_paced

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
REQUEST_S: Final = 5.0


class Secret(NamedTuple):
    name: str
    version: str
    data: Mapping[str, bytes]

    def __repr__(self) -> str:
        return f"<Secret {self.name} with {sorted(self.data)}>"


class Volume(NamedTuple):
    """A PersistentVolume. ``claim_uid`` is empty until a claim has bound it."""

    name: str
    version: str
    phase: str
    claim_uid: str


class KubernetesApi:
    """A small client of the Kubernetes API. ``account`` is a directory with the files ``token``,
    ``namespace`` and ``ca.crt``. Requests raise :class:`Unavailable`, whose text never has the
    content of a Secret."""

    def __init__(self, url: str, account: Path) -> None:
        self._url = url
        self._account = account

    @classmethod
    def of_this_pod(cls) -> Self:
        """Return a client that uses this pod's service account. Raises :class:`LocalError` outside
        a pod."""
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

    def is_cordoned(self, node: str) -> bool:
        return bool(self._request("GET", f"nodes/{node}")["spec"].get("unschedulable"))

    def selector_of(self, namespace: str, service: str) -> str:
        """Return the labels by which a Service selects its pods, as ``app=model``."""
        found = self._request("GET", f"namespaces/{namespace}/services/{service}")
        labels = found["spec"].get("selector") or {}
        return ",".join(f"{key}={value}" for key, value in labels.items())

    def pods(self, namespace: str, labels: str, fields: str, page: int = 100) -> Iterator[Any]:
        """Yield the pods that match both selectors, and ask for ``page`` at a time."""
        query = {"labelSelector": labels, "fieldSelector": fields, "limit": page}
        while True:
            found = self._request("GET", f"namespaces/{namespace}/pods?{urlencode(query)}")
            yield from found["items"] or ()
            query["continue"] = found["metadata"].get("continue")
            if not query["continue"]:
                return

    def replicas(self, stateful_set: str) -> int | None:
        """Return how many pods a StatefulSet of this namespace should have. None: the pod may not
        ask."""
        path = f"namespaces/{self._read('namespace')}/statefulsets/{stateful_set}"
        found = self._request("GET", path, group="apis/apps/v1", may_be_forbidden=True)
        return None if found is None else int(found["spec"]["replicas"])

    def volume(self, name: str) -> Volume:
        found = self._request("GET", f"persistentvolumes/{name}")
        phase, claim = found["status"].get("phase", ""), found["spec"].get("claimRef") or {}
        return Volume(name, found["metadata"]["resourceVersion"], phase, claim.get("uid", ""))

    def forget_claim(self, volume: Volume) -> None:
        """Remove the uid of the volume's claim, so that a new claim of the same name can bind it.
        Raises :class:`Conflict` if the volume has changed since it was read."""
        patch = {
            "metadata": {"resourceVersion": volume.version},
            "spec": {"claimRef": {"uid": None, "resourceVersion": None}},
        }
        self._request("PATCH", f"persistentvolumes/{volume.name}", patch)

    def _path_of(self, secret: str) -> str:
        return f"namespaces/{self._read('namespace')}/secrets/{secret}"

    def _read(self, name: str) -> str:
        """Read a file of the service account. It is not cached, because the kubelet replaces the
        token."""
        try:
            return (self._account / name).read_text(encoding="ascii").strip()
        except OSError as error:
            raise Unavailable(f"the pod has no service account: {error}") from error

    def _request(
        self,
        method: str,
        path: str,
        patch: object = None,
        group: str = "api/v1",
        *,
        may_be_forbidden: bool = False,
    ) -> Any:
        headers = {
            "Authorization": f"Bearer {self._read('token')}",
            "Content-Type": "application/merge-patch+json",
        }
        try:
            with make_paced(urllib3.PoolManager(ca_certs=str(self._account / "ca.crt"))) as pool:
                answer = pool.request(
                    method,
                    f"{self._url}/{group}/{path}",
                    body=None if patch is None else json.dumps(patch),
                    headers=headers,
                    timeout=REQUEST_S,
                    retries=False,
                )
            if answer.status == HTTPStatus.OK:
                return json.loads(answer.data)
        except (urllib3.exceptions.HTTPError, ValueError) as error:
            raise Unavailable(f"the Kubernetes API did not answer for {path}: {error}") from error
        if may_be_forbidden and answer.status == HTTPStatus.FORBIDDEN:
            return None
        said = f"the Kubernetes API answered {method} {path} with status {answer.status}"
        if answer.status == HTTPStatus.CONFLICT:
            raise Conflict(f"{said}: somebody else changed it first")
        if answer.status in (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND):
            said += "; 'helm upgrade' restores the chart's objects and roles"
        raise Unavailable(said)
