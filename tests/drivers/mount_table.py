"""A table of mounts in the format of Linux, which a test changes. It moves no files."""

from itertools import count

from peer.files import mounts


class MountTable:
    def __init__(self, file, monkeypatch):
        self._file, self._mounts, self._numbers = file, {}, count(2)
        monkeypatch.setattr(mounts, "MOUNTS", file)
        self._write()

    def mount(self, point, source="server:/a", root="/"):
        """Each mount gets another id and device number, as after a restart."""
        self._mounts[point] = next(self._numbers), source, root
        self._write()

    def unmount(self, point):
        del self._mounts[point]
        self._write()

    def _write(self):
        lines = ["1 1 0:1 / / rw - overlay overlay rw"]
        for point, (number, source, root) in self._mounts.items():
            above = (self._mounts[one][0] for one in point.parents if one in self._mounts)
            place = str(point).replace(" ", "\\040")
            lines.append(
                f"{number} {next(above, 1)} 0:{number} {root} {place} rw - nfs4 {source} rw"
            )
        (new := self._file.with_suffix(".new")).write_text("\n".join(lines))
        new.replace(self._file)
