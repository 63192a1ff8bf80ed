"""Pools of HTTP connections, with proxies and certificate authorities as curl finds them.

*Guarded* pools connect to public addresses only: a name may be bound by people who must not reach
what this machine reaches. A proxy decides itself what it reaches.
"""

from __future__ import annotations

import functools
import importlib
import ipaddress
import os
import socket
import ssl
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import urllib3
from urllib3.connection import HTTPConnection, HTTPSConnection

from peer.origins.files import OriginError
from tracker_raft.support.net.paced_http import ProxySocket

IDLE_MAX: Final = 16
"""The most idle connections to one server that are kept open."""
PROXY_PORT: Final = 1080
"""The default port of a proxy, as in curl."""
_BUNDLES: Final = ("CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "SSL_CERT_FILE")


class NotPublic(Exception):
    """A guarded connection would lead to an internal address."""


def new_pools(proxy: str, *, guarded: bool) -> urllib3.PoolManager:
    """Create HTTP connection pools that go through ``proxy``, if :func:`proxy_for` gave one.
    Otherwise ``guarded`` limits them to public addresses. Raises :class:`OriginError` for unusable
    settings."""
    bundles = tuple((name, os.environ[name]) for name in _BUNDLES if os.environ.get(name))
    tls = _tls(bundles, os.environ.get("SSL_CERT_DIR"), proxy.lower().startswith("https://"))
    options: dict[str, Any] = {"maxsize": IDLE_MAX, "ssl_context": tls}
    if proxy:
        return _through(proxy, options)
    pools = urllib3.PoolManager(**options)
    if guarded:
        pools.pool_classes_by_scheme = {"http": _GuardedPool, "https": _GuardedTlsPool}
    return pools


def proxy_for(url: str, environment: Mapping[str, str] | None = None) -> str:
    """Return the proxy that the environment sets for a URL, or "" if there is none."""
    variables = os.environ if environment is None else environment

    def setting(name: str) -> str:
        # HTTP_PROXY can come from the header of a request, in CGI programs.
        upper = "" if name == "http_proxy" else variables.get(name.upper(), "")
        return variables.get(name) or upper

    parts = urlsplit(url)
    host = (parts.hostname or "").rstrip(".")
    exempt = setting("no_proxy").lower().replace(",", " ").split()
    if any(_is_exempt(host, parts.port, one) for one in exempt):
        return ""
    return setting(f"{parts.scheme}_proxy") or setting("all_proxy")


def _is_exempt(host: str, port: int | None, entry: str) -> bool:
    """Return whether an entry of ``no_proxy`` matches the host. ``entry`` is ``*``, a domain with
    all below it, an address or a network."""
    if entry == "*":
        return True
    entry = entry.removesuffix(f":{port}") if entry.count(":") == 1 else entry
    with suppress(ValueError):
        address = ipaddress.ip_address(host)
        with suppress(ValueError):
            return address in ipaddress.ip_network(entry.strip("[]"), strict=False)
        return False
    return f".{host}".endswith(f".{entry.strip('.')}")


def _through(proxy: str, options: dict[str, Any]) -> urllib3.PoolManager:
    """Create connection pools that go through ``proxy``. No error repeats that setting, which may
    have a password."""
    try:
        parts = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        server = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"
        if parts.port is None and parts.scheme != "https":
            server += f":{PROXY_PORT}"
        user, password = unquote(parts.username or ""), unquote(parts.password or "")
        if parts.scheme.startswith("socks"):
            importlib.import_module("socks")
            from urllib3.contrib.socks import SOCKSProxyManager

            return SOCKSProxyManager(server, user or None, password or None, **options)
        headers = urllib3.make_headers(proxy_basic_auth=f"{user}:{password}" if user else None)
        tls = options["ssl_context"]
        return urllib3.ProxyManager(server, proxy_headers=headers, proxy_ssl_context=tls, **options)
    except ImportError:
        raise OriginError("a SOCKS proxy needs a further package: pip install PySocks") from None
    except ValueError:
        raise OriginError(
            "the proxy in http_proxy, https_proxy or all_proxy is not of the form "
            "[http|https|socks5h://][USER:PASSWORD@]HOST[:PORT]; nothing was read"
        ) from None


@functools.lru_cache(maxsize=2)  # loading the authorities takes some 30 ms
def _tls(
    bundles: tuple[tuple[str, str], ...], directory: str | None, nested: bool
) -> ssl.SSLContext:
    """Return a TLS context that trusts the authorities of the system, of ``SSL_CERT_DIR`` and of
    the ``bundles``. ``nested`` says that it is for a proxy that itself uses TLS."""
    tls = ssl.create_default_context()
    # Python 3.13 refuses what a plain 'openssl req -x509' makes. curl accepts it, and also an
    # intermediate authority as the anchor.
    tls.verify_flags = tls.verify_flags & ~ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN
    if nested:
        tls.sslsocket_class = ProxySocket
    loaded = {ssl.get_default_verify_paths().cafile}
    for name, path in bundles:
        try:
            if path not in loaded:
                is_directory = Path(path).is_dir()
                tls.load_verify_locations(*((None, path) if is_directory else (path, None)))
        except OSError as error:
            raise OriginError(
                f"{name}={path} cannot be used: {error.strerror or error}. Set {name} to a PEM "
                f"file of certificates, or unset it"
            ) from None
        loaded.add(path)
    return tls


class _Guarded(HTTPConnection):
    def _new_conn(self) -> socket.socket:
        # Before connecting, because the error would tell which internal ports are open.
        for *_, place in socket.getaddrinfo(self._dns_host, self.port, type=socket.SOCK_STREAM):
            _require_public(place[0])
        connected = super()._new_conn()
        try:
            _require_public(connected.getpeername()[0])  # the name may lead elsewhere by now
        except BaseException:
            connected.close()
            raise
        return connected


class _GuardedTls(_Guarded, HTTPSConnection):
    """An HTTPS connection that refuses non-public addresses before the handshake."""


class _GuardedPool(urllib3.HTTPConnectionPool):
    ConnectionCls = _Guarded


class _GuardedTlsPool(urllib3.HTTPSConnectionPool):
    ConnectionCls = _GuardedTls


def _require_public(address: str | int) -> None:
    """Raise :class:`NotPublic` unless ``address`` is a public IP address."""
    number = ipaddress.ip_address(str(address).partition("%")[0])
    number = getattr(number, "ipv4_mapped", None) or number
    if not number.is_global:
        raise NotPublic
