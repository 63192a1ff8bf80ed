"""Decides the words and the variables with which an instance of a service is started."""

from __future__ import annotations

import json
import os
import re
import site
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from tracker_raft.cluster.process import child_environment
from tracker_raft.errors import BadRequest
from tracker_raft.settings import TRACKERS_ENV
from tracker_raft.support.system import user_dirs
from tracker_raft.testing import isolation
from tracker_raft.testing.service import family

PORT_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_]*")
PLACEHOLDER = re.compile(r"\{(\w+)\}$")
HOME, TEMPORARY, RUNTIME, TRACKER = SUBDIRECTORIES = "home", "tmp", "run", "tracker"
"""The directories in that of an instance, which is also its working directory."""
SCRIPTS = ".py", ".pyz", ".sh"

Word = str | os.PathLike[str]


class ServiceCommand:
    """The user's command, with the environment of the test as it is now.

    Attributes:
        words: The command. Its program and its scripts have absolute paths. Any other word may name
            a file of data, which the instances must not share.
        ports: The names of the service's own ports.
    """

    def __init__(
        self,
        words: Sequence[Word],
        ports: Sequence[str],
        variables: Mapping[str, Word | int],
        sources: Sequence[Word],
    ) -> None:
        """``sources`` are the directories that have the service's files and modules. Raises
        :class:`BadRequest`."""
        if isinstance(words, str) or not words:
            raise BadRequest(
                f"the command is {words!r}, expected a list of its words, such as "
                f"[sys.executable, 'service.py']"
            )
        self.ports = tuple(ports)
        if not all(map(PORT_NAME.fullmatch, ports)) or len({*map(str.upper, ports)}) < len(ports):
            raise BadRequest(
                f"ports is {ports!r}, expected different names of letters, digits and '_', such "
                f"as ['web']. Each instance gets the number of that port in P2P_PORT_WEB"
            )
        places = [*dict.fromkeys(Path(one).absolute() for one in sources)]
        self.words = [
            _located(word, places) if not at or word.endswith(SCRIPTS) else word
            for at, word in enumerate(os.fspath(one) for one in words)
        ]
        self._sources = places
        self._inherited = _inherited(places)
        self._given = {name: str(value) for name, value in variables.items()}

    def words_for(self, ports: Mapping[str, int]) -> list[str]:
        """Return the command of one instance, with the number of each port in place of
        ``{name}``."""
        words = self.words
        for name, number in ports.items():
            words = [word.replace(f"{{{name}}}", str(number)) for word in words]
        return words

    def advice(self, status: int | None) -> Iterator[str]:
        """Yield what may be wrong with the command, if it has ended with ``status`` at its
        start."""
        if status == 0:
            yield "It must stay in the foreground"
        for word in self.words:
            if word.endswith(SCRIPTS) and not os.path.isabs(word):  # noqa: PTH117
                yield f"{word} is in none of its sources=: {', '.join(map(str, self._sources))}"
            elif (found := PLACEHOLDER.search(word)) and found[1] not in self.ports:
                yield f"{found[0]} stays as it is, because ports= has no {found[1]!r}"

    def environment(
        self, directory: Path, ports: Mapping[str, int], of_tracker: Mapping[str, str]
    ) -> dict[str, str]:
        """Return the variables of the instance in ``directory``."""
        sockets = dict.fromkeys(user_dirs.real_runtime(), directory / RUNTIME)
        stand_ins = {str(place): str(own) for place, own in sockets.items()}
        return {
            **self._inherited,
            **self._given,
            **of_tracker,
            **{f"P2P_PORT_{name.upper()}": str(number) for name, number in ports.items()},
            "PWD": str(directory),
            "HOME": str(directory / HOME),
            "TMPDIR": str(directory / TEMPORARY),
            user_dirs.STAND_INS_ENV: json.dumps(stand_ins),
            family.VARIABLE: str(directory),
        }


def _located(word: str, places: Sequence[Path]) -> str:
    """Return the absolute path if ``word`` names a file in one of ``places``, or else the word."""
    paths = (str(place / word) for place in places)
    return next(filter(os.path.isfile, paths), word)


def _inherited(sources: Sequence[Path]) -> dict[str, str]:
    """Return this process's variables without those that name its cluster or its directories. The
    instance still finds the same programs and modules, although it has another home."""
    own = isolation.UNSET | {*isolation.XDG}
    found = {name: value for name, value in child_environment().items() if name not in own}
    modules = *map(str, sources), found.get("PYTHONPATH")
    programs = str(Path(sys.executable).parent), found.get("PATH")
    return found | {
        TRACKERS_ENV: "",
        "PATH": os.pathsep.join(filter(None, programs)),
        "PYTHONPATH": os.pathsep.join(filter(None, modules)),
        "PYTHONUSERBASE": site.getuserbase(),
        "PYTHONUNBUFFERED": "1",  # a killed instance would lose its last lines
    }
