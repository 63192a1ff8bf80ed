"""The settings shared by commands and programs: tracker addresses, identity, how a peer listens.

A value comes from the first of these that has it: an argument (in Python) or an option (of a
command); the environment; the file ``p2p.toml``; the default. ``--config`` or ``P2P_CONFIG`` names
the file. Otherwise it is ``p2p-cluster/p2p.toml`` in the user's configuration directory, if that
exists.

:mod:`tracker_raft.fleet.switch_settings` reads the settings of switch commands.
"""

from __future__ import annotations

import dataclasses
import json
import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, Final, Self

from tracker_raft.config import Address, is_loopback
from tracker_raft.errors import BadRequest, LocalError
from tracker_raft.fleet.switch_settings import (
    SWITCH_TIMEOUT_S,
    NameCommand,
    command_of,
    name_commands_of,
    timeout_of,
)
from tracker_raft.identity import own_clusters
from tracker_raft.identity.credentials import DIRECTORY, Credentials
from tracker_raft.protocol.fields import brief
from tracker_raft.support.arguments import (
    check_fields,
    checked,
)
from tracker_raft.support.system.native import paths
from tracker_raft.support.system.own_files import make_directories, read_own, write_whole
from tracker_raft.support.system.user_dirs import APP, NO_HOME, user_config, user_state
from tracker_raft.support.values import decoded, rate_of, switch_of, text_of

TRACKERS_ENV: Final = "P2P_TRACKERS"
CONFIG_ENV: Final = "P2P_CONFIG"
FILE_NAME: Final = "p2p.toml"
LAST_NAME: Final = "last.json"
"""The name of the file in the state directory that records which cluster this user started or
joined last."""
FILE_BYTES_MAX: Final = 64 * 1024
NO_IDENTITY: Final = "none"
"""The value of the setting ``identity`` that means to connect without a certificate."""
NO_AGENT: Final = "none"
"""The value of the setting ``agent`` that means to fetch without an agent."""
_SINGLE_QUOTES: Final = "put a path with backslashes in single quotes"


class PieceEncryption(StrEnum):
    """Whether peers with identity encrypt what they send each other. Of two peers with different
    settings, the stricter one decides.

    Attributes:
        TLS: Encrypt every connection to a peer.
        CLEAR: Authenticate each other, then go on without encryption.
        AUTO: Peers of one user on one machine do not encrypt, and all others use TLS.
    """

    TLS = "tls"
    CLEAR = "clear"
    AUTO = "auto"


@dataclass(frozen=True, slots=True)
class Settings:
    """Settings of a peer, and of a client of trackers. Rates and times may be given as text, such
    as ``"50M"`` or ``"10m"``. The ``repr`` omits the settings that may hold secrets.

    Attributes:
        trackers: Tracker addresses as ``host:port``; one reachable tracker is enough.
        bind: The address where the peer listens, ``host:port``; port 0: a free one. None: loopback
            if the trackers are on this machine; else, with ``insecure``, the address of the route
            to them.
        advertise: The address sent to other peers, ``host`` or ``host:port``. None: the one it
            listens on.
        insecure: Let a peer without an identity serve other machines, with no authentication or
            encryption.
        zone: The name of the location, such as a rack. One peer of a zone brings each byte in, for
            all of them.
        up_bytes_s: The highest upload rate for pieces, in bytes per second. None means no limit.
        down_bytes_s: The highest download rate for pieces, in bytes per second. None means no
            limit.
        pieces: Whether pieces are encrypted, if this peer has an identity.
        origins: Beginnings of URLs that this machine may read with its own rights, to fetch names
            that are published from them (:mod:`peer.origins.opening`).
        identity: The directory of this client's credentials, or ``none`` to connect without any.
            None means the credentials of the cluster that this user has joined or started, if the
            trackers belong to it.
        agent: The socket of the agent that fetches for this user, or ``none`` to fetch without an
            agent. None means the user's agent on this machine, if one runs.
        offline: Fetch only what the store of this host has, and ask no tracker.
        bind_is_shared: Whether ``bind`` comes from the environment or the settings file, which
            other processes of this host read too. If its port is in use, the peer then takes one of
            the next ones.
        on_switch: The shell command that an agent runs when a placed name switches to a version.
            None means that it runs none.
        switch_timeout_s: The time limit of the switch command, in seconds.
        switch: The switch commands and time limits for single names. They override the general
            ones.
        commands_file: The settings file that the switch commands come from, or None if they come
            from none. An agent checks who can write to it.
        trackers_are_saved: Whether ``trackers`` are those that ``join`` or ``up`` has saved, and
            not the user's choice. A client then also takes up the addresses that those commands
            save later.
    """

    trackers: tuple[str, ...] = ()
    bind: str | None = None
    advertise: str | None = None
    insecure: bool = False
    zone: str = ""
    up_bytes_s: int | None = None
    down_bytes_s: int | None = None
    pieces: PieceEncryption = PieceEncryption.AUTO
    origins: tuple[str, ...] = dataclasses.field(default=(), repr=False)
    identity: str | None = None
    agent: str | None = None
    offline: bool = False
    bind_is_shared: bool = dataclasses.field(default=False, compare=False)
    on_switch: str | None = dataclasses.field(default=None, repr=False)
    switch_timeout_s: float = SWITCH_TIMEOUT_S
    switch: tuple[NameCommand, ...] = ()
    commands_file: Path | None = dataclasses.field(default=None, compare=False)
    trackers_are_saved: bool = dataclasses.field(default=False, compare=False)

    def __post_init__(self) -> None:
        given: object = self.trackers
        if isinstance(given, list | tuple):
            texts = (str(one) if isinstance(one, Address) else one for one in given)
            object.__setattr__(self, "trackers", tuple(texts))
        check_fields(self)

    @classmethod
    @checked
    def load(
        cls,
        file: str | os.PathLike[str] | None = None,
        environment: Mapping[str, str] | None = None,
    ) -> Self:
        """Read the environment and the file. Raises :class:`BadRequest` for an invalid value, with
        its source, and for a ``file`` that cannot be read."""
        environment = os.environ if environment is None else environment
        found = _from_file(None if file is None else Path(file), environment)
        for variable, (name, read) in _VARIABLES.items():
            text = environment.get(variable, "").strip()
            if text:
                found[name] = _read(variable, read, text)
        return cls(**found, bind_is_shared="bind" in found)

    def but(self, **given: Any) -> Self:
        """A copy with the ``given`` values; None keeps the present one."""
        if given.get("bind") is not None:
            given["bind_is_shared"] = False
        if given.get("trackers") is not None:
            given.setdefault("trackers_are_saved", False)
        return dataclasses.replace(self, **{k: v for k, v in given.items() if v is not None})

    def credentials(self) -> Credentials | None:
        """Return the credentials in the directory ``identity``, else those of the joined cluster,
        else None.

        Raises :class:`~tracker_raft.errors.NotFound` if ``identity`` has none.
        """
        if self.identity == NO_IDENTITY:
            return None
        if self.identity is not None:
            return Credentials(Path(self.identity).expanduser())
        place = joined_identity()
        return None if place is None else Credentials.found(place)

    def credentials_for(self, trackers: Sequence[Address]) -> Credentials | None:
        """Return the credentials for connecting to ``trackers``: :meth:`credentials` if they belong
        to that cluster, else the operator's if this user has started the trackers. None means to
        connect without TLS.

        A cluster has an identity on all its trackers or on none. Only trackers on this machine are
        contacted without TLS, unless the credentials list one of them.
        """
        if self.identity == NO_IDENTITY:
            return None
        found = self.credentials()
        if found is None or not _are_for(found, trackers):
            return own_clusters.operator_for(trackers)
        if self.identity is None and (listed := found.trackers()):
            # The user's own cluster may listen on the network too.
            unlisted = set(listed).isdisjoint(trackers)
            beyond = [one for one in trackers if unlisted and not is_loopback(one.host)]
            return own_clusters.operator_for(beyond) or found
        return found


def _are_for(found: Credentials, trackers: Sequence[Address]) -> bool:
    """Whether these may be trackers of the cluster that issued the credentials."""
    if not (listed := found.trackers()):
        return True
    here = {one.port for one in listed if is_loopback(one.host)}  # it has several names
    return any(not is_loopback(one.host) or one.port in here for one in trackers)


def pieces_of(value: object) -> PieceEncryption:
    """Parse ``tls``, ``clear`` or ``auto``."""
    word = text_of(value).lower() if isinstance(value, str) else ""
    if word not in set(PieceEncryption):
        raise BadRequest(f"{value!a}: expected {', '.join(PieceEncryption)}")
    return PieceEncryption(word)


def joined_identity() -> Path | None:
    """Where ``join`` stores this user's credentials. None: the user has no home directory."""
    place = user_config()
    return None if place is None else place / DIRECTORY


def last_recorded() -> dict[str, Any]:
    """Return the record of the cluster that this user last started with ``up`` or joined. It is
    empty if none can be read."""
    try:
        found = None if (state := user_state()) is None else json.loads(read_own(state / LAST_NAME))
    except OSError, ValueError, LocalError:
        return {}
    return found if isinstance(found, dict) else {}


def record_last(value: Mapping[str, Any]) -> None:
    """Replace the record that :func:`last_recorded` returns. Raises :class:`LocalError`."""
    state = user_state()
    if state is None:
        raise LocalError(f"cannot record the cluster as the last one: {NO_HOME}")
    path = state / LAST_NAME
    try:
        make_directories(state)
        write_whole(path, json.dumps(value).encode() + b"\n")
    except OSError as error:
        why = error.strerror or error
        raise LocalError(f"cannot record the cluster in {path}: {why}") from error


def record_joined() -> None:
    """Record that this user has joined a cluster since the last ``up``. Without an earlier ``up``
    it writes nothing, so a user who cannot write the state directory can join."""
    if last := last_recorded():
        record_last({**last, "joined": True})


def _last_started() -> list[str]:
    """The trackers of the cluster that this user started last with ``up``; none if that is gone, or
    if another one was joined since."""
    match last_recorded():
        case {"data_dir": str(place), "trackers": [*trackers], **rest} if "joined" not in rest:
            return [str(one) for one in trackers] if Path(place).is_dir() else []
    return []


def trackers_meant(
    given: Sequence[str | Address] | None, settings: Settings
) -> list[str | Address]:
    """Return the trackers to use: ``given``, or if that is None those in ``settings``, else those
    of the cluster that this user started or joined last. An identity in ``settings`` selects its
    own cluster.

    Raises :class:`BadRequest` when there are none.
    """
    if isinstance(given, str):
        raise BadRequest(f"trackers is the text {brief(given)}, expected a list of host:port")
    if given is not None:
        return list(given)
    if settings.trackers:
        return list(settings.trackers)
    if settings.identity in (None, NO_IDENTITY) and (started := _last_started()):
        return list(started)
    credentials = settings.credentials()
    listed = credentials.trackers() if credentials is not None else ()
    if not listed:
        raise BadRequest(
            f"no trackers are given, neither {TRACKERS_ENV} nor {FILE_NAME} names any, and no "
            f"cluster was joined or started here: pass trackers=['host:port'], or start one with "
            f"'{APP} up 3'. After Cluster.up(), pass that cluster as trackers"
        )
    return list(listed)


def addresses_among(
    given: Sequence[str | Address], left_out: Callable[[str], object]
) -> list[Address]:
    """The valid addresses in ``given``, without duplicates.

    ``left_out`` is called with a text for each invalid one, so that one typing error does not keep
    a client from the other trackers. Raises :class:`BadRequest` when none is valid.
    """
    found: dict[Address, None] = {}
    wrong: list[BadRequest] = []
    for one in given:
        try:
            found[one if isinstance(one, Address) else Address.parse(one)] = None
        except BadRequest as error:
            wrong.append(error)
    if wrong and not found:
        raise wrong[0]
    for reason in wrong:
        left_out(f"a tracker is ignored: {reason}")
    return list(found)


def config_file(named: Path | None, environment: Mapping[str, str] | None = None) -> Path | None:
    """The path of the settings file, which may not exist. None: the user has no home directory."""
    environment = os.environ if environment is None else environment
    if named is None and environment.get(CONFIG_ENV):
        named = Path(environment[CONFIG_ENV].rstrip("\r\n"))
    if named is not None:
        return named
    place = user_config()
    return None if place is None else place / FILE_NAME


def _from_file(named: Path | None, environment: Mapping[str, str]) -> dict[str, Any]:
    path = config_file(named, environment)
    if path is None:
        return {}
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX + 1)
        if len(data) > FILE_BYTES_MAX:
            raise BadRequest(f"more than {FILE_BYTES_MAX} bytes, the limit of a settings file")
        values = _toml(re.sub(r"\r\n?", "\n", decoded(data)))
    except OSError as error:
        if named is None and not environment.get(CONFIG_ENV):
            return {}  # the default file is optional
        raise BadRequest(f"settings file {path}: {error.strerror}") from error
    except (ValueError, BadRequest) as error:
        raise BadRequest(f"{path}: {error}") from error
    found = {}
    for key, value in values.items():
        if key not in _KEYS:
            raise BadRequest(f"{path}: unknown setting {key!a}; expected one of {', '.join(_KEYS)}")
        name, read = _KEYS[key]
        found[name] = _read(f"{path}: {key}", read, value)
    if found.keys() & {"on_switch", "switch"}:
        found["commands_file"] = path.absolute()
    return found


def _toml(text: str) -> dict[str, Any]:
    """Parse TOML. An error quotes its line, escaped, because the cause is often a character that
    looks like another."""
    import tomllib  # most commands find no file

    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        if (place := re.search(r"at line (\d+)", str(error))) is None:
            raise
        line = text.split("\n")[int(place[1]) - 1]
        cure = 'expected lines such as up = "50M"'
        if paths.with_slashes(line) != line:
            cure = _SINGLE_QUOTES
        raise BadRequest(f"{error}: {brief(line)}; {cure}") from None


def _read(where: str, read: Callable[[Any], Any], value: object) -> Any:
    try:
        return read(value)
    except BadRequest as error:
        raise BadRequest(f"{where}: {error}") from None


def _addresses(value: object) -> tuple[str, ...]:
    if isinstance(value, str):
        value = value.replace(",", " ").split()
    if not isinstance(value, list) or not all(isinstance(one, str) for one in value):
        raise BadRequest(f"{value!a}: expected addresses as host:port")
    return tuple(value)


def _urls(value: object) -> tuple[str, ...]:
    if isinstance(value, str):
        value = value.split()
    if not isinstance(value, list) or not all("://" in str(one) for one in value):
        raise BadRequest("expected beginnings of URLs, such as s3://bucket/models/")
    return tuple(map(str, value))


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise BadRequest(f"{value!a}: expected text")
    return value


def _path(value: object) -> str:
    """In double quotes, TOML reads the backslash of ``C:\\temp`` as part of a tab."""
    text = _text(value)
    if "\\" in paths.SEPARATORS and re.search(r"[\x00-\x1f]", text):
        raise BadRequest(f"{text!a} has a control character; {_SINGLE_QUOTES}")
    return text


_KEYS: Final[dict[str, tuple[str, Callable[[Any], Any]]]] = {
    "trackers": ("trackers", _addresses),
    "identity": ("identity", _path),
    "listen": ("bind", _text),
    "advertise": ("advertise", _text),
    "insecure": ("insecure", switch_of),
    "zone": ("zone", lambda value: text_of(_text(value))),
    "up": ("up_bytes_s", rate_of),
    "down": ("down_bytes_s", rate_of),
    "pieces": ("pieces", pieces_of),
    "origins": ("origins", _urls),
    "agent": ("agent", _text),
    "offline": ("offline", switch_of),
    "on_switch": ("on_switch", command_of),
    "switch_timeout": ("switch_timeout_s", timeout_of),
    "switch": ("switch", name_commands_of),
}
"""The keys of the settings file, each with its field of :class:`Settings` and its parser. They are
named like the options of the commands."""
_VARIABLES: Final = {f"P2P_{key.upper()}": field for key, field in _KEYS.items() if key != "switch"}
