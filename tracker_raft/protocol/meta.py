"""The user's metadata of a version, such as ``step=120``. Pure.

Keys and values are text. A key also serves as the end of the name of an environment variable, in
upper case. Operations and the replicated state hold the metadata as one text: its ``KEY=VALUE``
lines, sorted by key. So equal metadata has equal bytes, which the publisher signs.
"""

from __future__ import annotations

import numbers
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final, NoReturn, TypeAlias

from tracker_raft.errors import BadRequest
from tracker_raft.protocol.fields import brief, check_text

Meta: TypeAlias = Mapping[str, str | int | float | bool]
"""Metadata as a caller gives it. Each value is stored as text."""

META_KEYS_MAX: Final = 32
META_KEY_CHARS_MAX: Final = 64
META_BYTES_MAX: Final = 1_024
"""The limit for all ``KEY=VALUE`` lines together, in UTF-8."""
META_FIELDS: Final = ("meta", "clear_meta")
"""The fields of operations that releases before cluster version 7 ignore."""

ORIGIN_KEY: Final = "p2p_read_from"
"""The key under which the publisher signs the :func:`origin_note`. Records show it apart."""
LIVE_KEY: Final = "p2p_live"
"""The key that marks the versions of a live share, whose files do not depend on each other."""

_KEY: Final = re.compile(rf"[A-Za-z][A-Za-z0-9_]{{0,{META_KEY_CHARS_MAX - 1}}}")
_INTEGER_BITS_MAX: Final = 4 * META_BYTES_MAX
_CURE: Final = "Put larger data into a file of the version"


class Metadata(dict[str, str]):
    """The metadata of a record: a dict that cannot change, and so has a hash."""

    __slots__ = ()

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(self.items()))

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (dict(self),)

    def _refuse(self, *args: object, **options: object) -> NoReturn:
        raise TypeError("the metadata of a version cannot change; dict(meta) gives a copy that can")

    __setitem__ = __delitem__ = __ior__ = _refuse
    clear = pop = popitem = setdefault = update = _refuse


NO_META: Final = Metadata()


def checked_meta(meta: Meta | None) -> Metadata:
    """Return ``meta`` as it is stored: sorted by key, and with each value as text.

    A number becomes its digits, and a bool ``true`` or ``false``. That includes the scalars of
    NumPy and tensors with one element. Raises :class:`BadRequest` for any other value, for an
    invalid key, and beyond the limits.
    """
    if meta is None:
        return NO_META
    if not isinstance(meta, Mapping):
        raise BadRequest(f"meta is {type(meta).__name__}, expected a dict such as {{'step': 120}}")
    if len(meta) > META_KEYS_MAX:
        raise BadRequest(f"the metadata has {len(meta)} keys, limit {META_KEYS_MAX}. {_CURE}")
    _check_keys(meta)
    found = Metadata((str.__str__(key), _as_text(key, meta[key])) for key in sorted(meta))
    size = len(meta_text(found).encode(errors="replace"))
    if size > META_BYTES_MAX:
        raise BadRequest(
            f"the metadata has {size} bytes as KEY=VALUE lines, limit {META_BYTES_MAX}. {_CURE}"
        )
    for key, value in found.items():
        check_text(f"the metadata {key}, which must be one line:", value, META_BYTES_MAX)
    return found


def given_meta(meta: Meta | None, *, live: bool = False) -> Metadata:
    """Return the checked metadata of a new version. Only ``live`` decides whether it has
    :data:`LIVE_KEY`, so a caller may pass on the metadata of any record."""
    if isinstance(meta, Mapping) and LIVE_KEY in meta:
        meta = {key: value for key, value in meta.items() if key != LIVE_KEY}
    own = checked_meta(meta)
    if not live:
        return own
    try:
        return checked_meta({**own, LIVE_KEY: "true"})
    except BadRequest as error:
        raise BadRequest(f"a live share adds {LIVE_KEY}=true, and then {error}") from None


def origin_note(url: str, draft: bytes) -> str:
    """Return the text that says where a version was read, and how that origin listed its files."""
    return f"{draft[:16].hex()} {url}"


def with_origin(meta: Meta, note: str) -> Meta:
    """Return ``meta`` with an :func:`origin_note`, unless both together exceed the limits."""
    try:
        return checked_meta({**meta, ORIGIN_KEY: note})
    except BadRequest:
        return meta


def without_origin(meta: Metadata) -> tuple[Metadata, str]:
    """Split signed metadata into the user's own and the :func:`origin_note`."""
    if not (note := meta.get(ORIGIN_KEY)):
        return meta, ""
    return Metadata(one for one in meta.items() if one[0] != ORIGIN_KEY), note


def meta_of_pairs(pairs: Iterable[str]) -> Metadata:
    """Return the metadata in texts of the form ``KEY=VALUE``. Raises :class:`BadRequest`."""
    found: dict[str, str] = {}
    for pair in pairs:
        key, equals, value = pair.partition("=")
        if not equals:
            raise BadRequest(f"the metadata {brief(pair)} has no '=', expected KEY=VALUE")
        if key in found:
            raise BadRequest(f"the metadata has the key {brief(key)} twice; give it once")
        found[key] = value
    return checked_meta(found)


def meta_text(meta: Mapping[str, str]) -> str:
    """Return checked metadata as operations hold it: ``KEY=VALUE`` lines, sorted by key."""
    return "\n".join(f"{key}={meta[key]}" for key in sorted(meta))


def meta_of_text(text: str) -> Metadata:
    """Parse the ``KEY=VALUE`` lines that :func:`meta_text` made."""
    return Metadata(line.partition("=")[::2] for line in text.split("\n")) if text else NO_META


def check_meta_text(text: object) -> None:
    """Raise :class:`BadRequest` unless :func:`meta_text` can have made ``text``."""
    if type(text) is not str or len(text) > META_BYTES_MAX:
        raise BadRequest(f"meta is {brief(text)}, expected text of {META_BYTES_MAX} bytes at most")
    if text and meta_text(meta_of_pairs(text.split("\n"))) != text:
        raise BadRequest(f"meta is {brief(text)}, expected lines that are sorted by key")


def _check_keys(keys: Iterable[object]) -> None:
    seen: dict[str, str] = {}
    for key in keys:
        if not isinstance(key, str) or not _KEY.fullmatch(key):
            raise BadRequest(
                f"the metadata has the key {brief(key)}, expected 1 to {META_KEY_CHARS_MAX} of "
                f"A-Z, a-z, 0-9 and '_', beginning with a letter, such as val_loss"
            )
        if (other := seen.setdefault(key.upper(), key)) != key:
            raise BadRequest(
                f"the metadata keys {other!r} and {key!r} differ only in case, so they would be "
                f"one environment variable; rename one"
            )


def _as_text(key: str, value: object) -> str:
    plain = _scalar(value)
    if isinstance(plain, str):
        return str.__str__(plain)
    if isinstance(plain, bool):
        return "true" if plain else "false"
    if isinstance(plain, numbers.Integral) and int(plain).bit_length() <= _INTEGER_BITS_MAX:
        return str(int(plain))
    if isinstance(plain, float):
        return repr(float(plain))
    raise BadRequest(
        f"the metadata {key} is {brief(value)}, expected text, one number or a bool; convert it "
        f"with str() or json.dumps()"
    )


def _scalar(value: object) -> object:
    """Return the Python value in a scalar of an array library, and anything else as it is."""
    if callable(item := getattr(value, "item", None)):
        try:
            return item()
        except ValueError, RuntimeError, TypeError:  # it has several elements
            pass
    return value
