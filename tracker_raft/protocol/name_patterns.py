"""Matches names against the pattern of a search, in linear time. Pure.

Trackers use this module, and so do clients, which filter the pages of older trackers.

Rules
-----
* ``*`` matches any text, including ``/``. ``?`` matches one character.
* ``[abc]`` and ``[a-c]`` match one of these characters, and ``[!abc]`` or ``[^abc]`` any other.
  ``[*]`` matches a star. A ``[`` without its ``]`` is an ordinary character, and so is ``\\``.
* A pattern with a wildcard must match the whole name. One without matches anywhere in the name.
* Case does not matter (``str.casefold``), nor whether an accent is a character of its own (NFC).

How it works
------------
Any reader may send a pattern, and a regular expression can take long to compile or to run. So this
is the Shift-And algorithm. Each character of the pattern, other than a star, is a *step*. Bit N of
the *state* says that the first N steps match the text so far. One character of the name advances
all bits at once, and a star keeps its bit set.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator
from itertools import accumulate
from operator import xor
from typing import Final
from unicodedata import normalize

_NEEDLE_CHARS: Final = 16
"""The length of the text that is looked for first. A longer one would make that step quadratic."""

# The work of each part of a match. A unit takes about a tenth of a microsecond.
_NAME_WORK: Final = 12
_STEP_WORK: Final = 2
_NEW_CHARACTER_WORK: Final = 40
_NORMALIZING_WORK: Final = 6


def has_wildcard(pattern: str) -> bool:
    """Return whether ``pattern`` has a wildcard, so that it must match a whole name."""
    return any(map(_is_wildcard, _tokens(pattern)))


class NamePattern:
    """A pattern that is ready to match names. Every text is a valid pattern."""

    def __init__(self, pattern: str) -> None:
        self.work = 0
        """An estimate of the time that :meth:`matches` has taken so far. It depends only on the
        pattern and the names."""
        tokens = [*_tokens(normalize("NFC", pattern))]
        if not any(map(_is_wildcard, tokens)):
            tokens = ["*", *tokens, "*"]
        self._stars = 0
        self._literals: dict[str, int] = defaultdict(int)
        self._sets = _Sets()
        texts, bit = [""], 1
        for token in tokens:
            if not _is_wildcard(token):
                texts[-1] += token.casefold()
                for folded in token.casefold():
                    self._literals[folded] |= bit
                    bit <<= 1
                continue
            texts.append("")
            if token == "*":
                self._stars |= bit
            else:
                self._sets.add("!" if token == "?" else token[1:-1], bit)
                bit <<= 1
        self._end = bit
        self._needle = max(texts, key=len)[:_NEEDLE_CHARS]
        self._steps: dict[str, int] = {}
        """The steps that accept each character seen so far, if it folds to one character."""

    def matches(self, name: str) -> bool:
        self.work += _NAME_WORK + len(name) // 8
        if not name.isascii():
            # Sorting a row of accents takes quadratic time.
            self.work += len(name) * (_NORMALIZING_WORK + len(name) // 16)
            name = normalize("NFC", name)
        if self._needle not in name.casefold():
            return False
        self.work += len(name) * _STEP_WORK
        state, stars, known = 1, self._stars, self._steps
        for character in name:
            if (steps := known.get(character)) is None:
                state = self._after_new(state, character)
            else:
                state = (state & steps) << 1 | state & stars
            if not state:
                return False
        return bool(state & self._end)

    def _after_new(self, state: int, character: str) -> int:
        """Return the state after a character that is new, or that folds to several. ``ß`` is one
        character for ``?`` and for a set, and two for the letters ``ss``."""
        self.work += _NEW_CHARACTER_WORK
        folded, sets = character.casefold(), self._sets.accepting(character)
        if len(folded) == 1:
            self._steps[character] = sets | self._literals.get(folded, 0)
        as_one = (state & sets) << 1
        for part in folded:
            state = (state & self._literals.get(part, 0)) << 1 | state & self._stars
        return state | as_one


class _Sets:
    """The steps of a pattern that are sets. One binary search answers for all of them."""

    def __init__(self) -> None:
        self._negated = 0
        self._members: dict[str, int] = defaultdict(int)
        self._edges: dict[int, int] = defaultdict(int, {0: 0})
        """The steps that have a range which begins at a code point, or ends just before it."""
        self._starts: list[int] = []
        self._inside: list[int] = []

    def add(self, members: str, bit: int) -> None:
        """Add the set with the text ``members`` between its brackets, as the step ``bit``."""
        if members.startswith(("!", "^")):
            self._negated |= bit
            members = members[1:]
        ranges, at = [], 0
        while at < len(members):
            if at + 2 < len(members) and members[at + 1] == "-":
                ranges.append((ord(members[at]), ord(members[at + 2]) + 1))
                at += 3
            else:
                self._members[members[at].casefold()] |= bit
                at += 1
        covered = 0
        for start, end in sorted(ranges):
            if (start := max(start, covered)) < end:
                self._edges[start] ^= bit
                self._edges[end] ^= bit
                covered = end

    def accepting(self, character: str) -> int:
        """Return the steps that accept ``character`` in any case. Add all sets first."""
        if not self._starts:
            self._starts = sorted(self._edges)
            self._inside = [*accumulate(map(self._edges.__getitem__, self._starts), xor)]
        folded = character.casefold()
        steps = self._members.get(folded, 0)
        for form in {character, folded, character.lower(), character.upper()}:
            if len(form) == 1:
                steps |= self._inside[bisect_right(self._starts, ord(form)) - 1]
        return steps ^ self._negated


def _tokens(pattern: str) -> Iterator[str]:
    """Yield each set with its brackets, and each other character alone."""
    at = 0
    while at < len(pattern):
        end = at
        if pattern[at] == "[":
            first = at + 1 + pattern.startswith(("!", "^"), at + 1)
            end = max(at, pattern.find("]", first + 1))  # the first member may be a ']'
        yield pattern[at : end + 1]
        at = end + 1


def _is_wildcard(token: str) -> bool:
    return len(token) > 1 or token in "*?"
