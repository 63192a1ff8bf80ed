"""The passwords and tokens of this user for HTTP, as request headers."""

from __future__ import annotations

import base64
import importlib
import logging
import netrc
import os
import re
from contextlib import suppress
from pathlib import Path
from urllib.parse import unquote, urlsplit

from peer.origins.files import TIMEOUT_S
from peer.origins.patience import in_thread
from peer.origins.session import is_same_server

_LOGIN = re.compile(r"^(https?://)([^/]*)@")

_log = logging.getLogger(__name__)


def own_credentials(url: str) -> dict[str, str]:
    """Return the headers that authenticate this user at ``url``.

    They come from the host's netrc entry, or else from the user's token if the host is the Hugging
    Face Hub. An entry with the login ``Bearer`` has a token as its password.
    """
    found = _from_netrc(_host_of(url))
    if found is None:
        return hub_credentials() if is_same_server(hub_endpoint(), url) else {}
    login, _, password = found
    if login.lower() == "bearer":
        return {"Authorization": f"Bearer {password}"}
    return _basic(f"{login}:{password}")


def _basic(login_and_password: str) -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(login_and_password.encode()).decode()}"}


def _host_of(url: str) -> str:
    try:
        return urlsplit(url).hostname or ""
    except ValueError:
        return ""  # the request says that it is malformed


def _from_netrc(host: str) -> tuple[str, str | None, str | None] | None:
    # With a path, Python does not insist on mode 0600. Neither does curl.
    path = os.path.expanduser(os.environ.get("NETRC") or "~/.netrc")  # noqa: PTH111  # no error
    try:
        return netrc.netrc(path).authenticators(host)
    except FileNotFoundError:
        return None
    except OSError as error:
        problem = error.strerror
    except netrc.NetrcParseError, UnicodeError:
        problem = "it is malformed"  # the error quotes words of the file
    _log.warning("the netrc file %s is not used: %s", path, problem)
    return None


def hub_endpoint() -> str:
    """Return the address of the Hugging Face Hub. It has no password, because errors show it to
    all."""
    return _LOGIN.sub(r"\1", os.environ.get("HF_ENDPOINT") or "https://huggingface.co").rstrip("/")


def hub_credentials() -> dict[str, str]:
    """Return the token of this user for the Hugging Face Hub, from where its own tools take it."""
    if login := _LOGIN.match(os.environ.get("HF_ENDPOINT", "")):
        return _basic(unquote(login[2]))
    if os.environ.get("HF_HUB_DISABLE_IMPLICIT_TOKEN", "").upper() in ("1", "ON", "YES", "TRUE"):
        return {}
    token = os.environ.get("HF_TOKEN") or os.environ.get("HUGGING_FACE_HUB_TOKEN") or _of_login()
    return {"Authorization": f"Bearer {token.strip()}"} if token.strip() else {}


def _of_login() -> str:
    with suppress(ImportError, AttributeError, OSError):  # it renews tokens that expire
        get_token = importlib.import_module("huggingface_hub").get_token
        return str(in_thread(TIMEOUT_S, get_token) or "")
    home = (
        os.environ.get("HF_HOME") or f"{os.environ.get('XDG_CACHE_HOME', '~/.cache')}/huggingface"
    )
    with suppress(OSError, UnicodeError):
        return Path(os.environ.get("HF_TOKEN_PATH") or f"{home}/token").expanduser().read_text()
    return ""
