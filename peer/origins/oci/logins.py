"""Finds this user's login for a registry, in the files of podman, Docker and curl."""

from __future__ import annotations

import base64
import json
import logging
import os
import re
import subprocess
import tomllib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from peer.origins.credentials import own_credentials
from peer.origins.oci.names import DOCKER_HUB, BadName, Repository, checked_prefix

REFRESH: Final = "Refresh "
"""The start of a login that is an identity token, which only a realm takes."""
HELPER_S: Final = 20.0
_DOCKER_KEY: Final = "https://index.docker.io/v1/"
SYSTEM_REGISTRIES: Final = Path("/etc/containers/registries.conf")
_AUTH_FILES: Final = "containers-auth.json"
"""The name that stands for the files of logins among podman's credential helpers."""
_LEGACY: Final = ".dockercfg"
_RUNTIME: Final = (
    "/run/containers/{user}/auth.json",
    "/run/user/{user}/containers/auth.json",
    "{tmp}/podman-run-{user}/containers/auth.json",
)
"""Where podman and skopeo keep a login that was made without ``XDG_RUNTIME_DIR``."""

_log = logging.getLogger(__name__)


def own_login(repository: Repository) -> str:
    """Return this user's ``Authorization`` value for a repository, or "" if the user has no login
    there."""
    for helper in dict.fromkeys([*_default_helpers(), _AUTH_FILES]):
        try:
            if helper == _AUTH_FILES:
                login = _login_in_files(repository)
            else:
                login = _from_helper(helper, repository.registry)
        except AttributeError, TypeError, ValueError:  # the error may quote the secret
            _log.warning("docker-credential-%s gave no login: its answer is malformed", helper)
            continue
        if login:
            return login
    return own_credentials(f"https://{repository.server}/").get("Authorization", "")


def _default_helpers() -> list[str]:
    """Return podman's credential helpers for all registries. The last file that names some
    counts."""
    helpers: list[str] = []
    for path in _registries_files():
        try:
            named = tomllib.loads(path.read_text(encoding="utf-8")).get("credential-helpers")
        except FileNotFoundError, NotADirectoryError:
            continue
        except (OSError, ValueError) as error:
            _log.warning("the credential helpers in %s are not used: %s", path, error)
            continue
        if isinstance(named, list):
            helpers = [*map(str, named)]
    return helpers


def _registries_files() -> Iterator[Path]:
    """Yield podman's ``registries.conf`` and its drop-in files. A user's own one hides those of the
    system."""
    own = Path(os.path.expanduser("~/.config/containers/registries.conf"))  # noqa: PTH111 no error
    named = os.environ.get("CONTAINERS_REGISTRIES_CONF")
    has_own = not named and os.path.exists(own)  # noqa: PTH110 no error
    yield Path(named) if named else own if has_own else SYSTEM_REGISTRIES
    for main in [own] if has_own else [SYSTEM_REGISTRIES, own]:
        yield from sorted(Path(f"{main}.d").glob("*.conf"))


def _login_in_files(repository: Repository) -> str:
    for path in _files():
        try:
            found = json.loads(Path(path).read_bytes())
            if login := _login_in(
                {"auths": found} if path.endswith(_LEGACY) else found, repository
            ):
                return login
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError as error:
            _log.warning("the logins in %s are not used: %s", path, error.strerror)
        except AttributeError, TypeError, ValueError:  # the error may quote the file
            _log.warning("the logins in %s are not used: the file is malformed", path)
    return ""


def _files() -> Iterator[str]:
    """Yield the paths of the files that may hold registry logins, in the order that podman
    tries."""
    variable, home = os.environ.get, os.path.expanduser("~")  # noqa: PTH111  # no error
    if path := variable("REGISTRY_AUTH_FILE"):
        yield path
    if directory := variable("XDG_RUNTIME_DIR"):
        yield f"{directory}/containers/auth.json"
    for path in (
        one.format(user=os.getuid(), tmp=variable("TMPDIR") or "/tmp") for one in _RUNTIME
    ):
        if _is_own(Path(path)):
            yield path
    yield f"{variable('XDG_CONFIG_HOME') or f'{home}/.config'}/containers/auth.json"
    yield f"{variable('DOCKER_CONFIG') or f'{home}/.docker'}/config.json"
    yield f"{home}/{_LEGACY}"


def _is_own(file: Path) -> bool:
    """Another user could put a file into a temporary directory, and name a helper in it."""
    with suppress(OSError):
        return all(one.lstat().st_uid in (0, os.getuid()) for one in (file, *file.parents[:2]))
    return False


def _login_in(settings: Any, repository: Repository) -> str:
    """Return the login for ``repository`` from a parsed auth file. The entry with the longest
    matching prefix counts."""
    server = _DOCKER_KEY if repository.registry == DOCKER_HUB else repository.registry
    helpers = settings.get("credHelpers") or {}
    helper = helpers.get(server, helpers.get(repository.registry, settings.get("credsStore")))
    if helper and (login := _from_helper(helper, server)):
        return login
    found: dict[str, str] = {}
    for key, entry in (settings.get("auths") or {}).items():
        try:  # of a URL, only the host counts: Docker Hub is https://index.docker.io/v1/
            prefix = checked_prefix(re.sub("^https?://([^/]*).*", r"\1", key))
        except BadName:
            continue
        if repository.is_below(prefix) and (login := _header_of(entry)):
            found[prefix] = login
    return found[max(found, key=len)] if found else ""


def _from_helper(helper: str, server: str) -> str:
    """Ask a credential helper. Its output is never logged, because it may have the secret."""
    command = [f"docker-credential-{helper}", "get"]
    try:
        done = subprocess.run(
            command, input=server.encode(), capture_output=True, timeout=HELPER_S, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        _log.warning(
            "%s gave no login: %s. Check that it is on this user's PATH", command[0], error
        )
        return ""
    if done.returncode:
        if b"credentials not found" not in done.stdout:
            _log.warning(
                "%s failed; to see why, run: echo %s | %s get", command[0], server, command[0]
            )
        return ""
    said = json.loads(done.stdout)
    if said.get("Username") == "<token>":
        return _header_of({"identitytoken": said.get("Secret")})
    return _header_of({"username": said.get("Username"), "password": said.get("Secret")})


def _header_of(entry: Any) -> str:
    if token := entry.get("registrytoken"):
        return f"Bearer {token}"
    if token := entry.get("identitytoken"):
        return f"{REFRESH}{token}"
    pair = base64.b64decode(entry.get("auth") or "")
    if not pair and entry.get("username"):
        pair = f"{entry['username']}:{entry.get('password', '')}".encode()
    return f"Basic {base64.b64encode(pair).decode()}" if pair else ""
