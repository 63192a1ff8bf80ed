"""podman names the credential helpers for all registries in ``registries.conf``."""

import base64
import json
import os

import pytest

from peer.origins.oci import logins
from peer.origins.oci.names import Repository

REPOSITORY = Repository("registry.test", "private/model")
OWN = "home/.config/containers/registries.conf"


def naming(*helpers):
    return f"credential-helpers = {json.dumps(helpers)}\n"


@pytest.mark.parametrize(
    ("files", "user"),
    [
        ({}, "file"),
        ({OWN: naming("one")}, "one"),
        ({"system.conf": naming("one")}, "one"),
        ({OWN: "", "system.conf": naming("one")}, "file"),
        ({"system.conf": naming("one"), f"{OWN}.d/a.conf": naming("two")}, "two"),
        ({OWN: naming("missing", "two", "one")}, "two"),
        ({OWN: naming("containers-auth.json", "one")}, "file"),
        ({OWN: "credential-helpers = ["}, "file"),
    ],
)
def test_the_first_helper_with_a_login_counts(tmp_path, monkeypatch, files, user):
    auths = {"auths": {"registry.test": {"username": "file", "password": "x"}}}
    for name, text in {"auth.json": json.dumps(auths), **files}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    for name in ("one", "two"):
        helper = tmp_path / f"docker-credential-{name}"
        answer = json.dumps({"Username": name, "Secret": "x"})
        helper.write_text(f"#!/bin/sh\ncat >/dev/null\necho '{answer}'\n")
        helper.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("REGISTRY_AUTH_FILE", str(tmp_path / "auth.json"))
    monkeypatch.delenv("CONTAINERS_REGISTRIES_CONF", raising=False)
    monkeypatch.setattr(logins, "SYSTEM_REGISTRIES", tmp_path / "system.conf")
    assert base64.b64decode(logins.own_login(REPOSITORY).split()[1]) == f"{user}:x".encode()
