"""Programs that follow the name ``m``, and their publisher."""

import itertools
import os
import sys

from waiting import wait_until

import peer


class Program:
    """Loads the text of the file ``weights``, unless it is one of ``refused``."""

    def __init__(self, *refused):
        self.refused, self.tried, self.fetched = {"broken", *refused}, [], None

    def load(self, fetched):
        if self.fetched is not None:
            assert self.text, "the old files are still there"
        self.tried.append(text := (fetched.path / "weights").read_text())
        if text in self.refused:
            raise ValueError(f"cannot use {text}")
        self.fetched = fetched

    @property
    def text(self):
        return self.fetched and (self.fetched.path / "weights").read_text()


class Publisher:
    def __init__(self, host, top):
        self.host, self._top, self._numbers = host, top, itertools.count()

    def files(self, text):
        (directory := self._top / f"files{next(self._numbers)}").mkdir()
        (directory / "weights").write_text(text)
        return directory

    def share(self, text):
        return self.host.share(self.files(text), "m", replace=True, tag="stable")

    def release(self, text):
        options = {"copies": 1, "wait": True, "undo_on_failure": True}
        return self.host.push(self.files(text), "m", tag="stable", **options)


def logged(caplog, words):
    wait_until(lambda: words in caplog.text, f"the log says {words!r}")


def _die_of_poison(fetched):
    if (fetched.path / "weights").read_text() == "poison":
        os._exit(9)


if __name__ == "__main__":
    with peer.follow("m@stable", load=_die_of_poison) as versions:
        print(next(versions).version, flush=True)
        sys.stdin.read()
