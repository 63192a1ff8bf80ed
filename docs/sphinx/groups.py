"""Reads from the docstring of a class how it sorts its members by task."""

import inspect
import re

EVERYDAY = "Everyday calls"
"""The title of the first group."""
_EVERYDAY = r"(?m)^Applications use these calls::\n\n((?: .*\n)+)\n"
_OTHERS = r"(?m)^The other members, by task::\n\n((?: .*\n)+)\n"


class Members:
    """The groups in one docstring."""

    def __init__(self, text: str) -> None:
        self._text = text

    @property
    def description(self) -> str:
        """The docstring without the groups."""
        return re.sub(_OTHERS, "", re.sub(_EVERYDAY, "", self._text))

    def everyday(self) -> list[tuple[str, str, str]]:
        """Return the name, the main arguments and the purpose of each everyday call."""
        table = "".join(re.findall(_EVERYDAY, self._text))
        return re.findall(r"(?m)^ +(\w+)(\(.*?\))  +(.+)", table)

    def groups(self) -> dict[str, list[str]]:
        """Return the names of the members, by the title of their group."""
        found = {EVERYDAY: [row[0] for row in self.everyday()]}
        table = "".join(re.findall(_OTHERS, self._text))
        for title, names in re.findall(r"(?m)^    (\w[^:]*): (.+(?:\n     .+)*)", table):
            found[title] = re.findall(r"\w+", names)
        return {title: names for title, names in found.items() if names}


def members_of(cls: object) -> Members | None:
    """Return the groups of a class that has some."""
    text = inspect.cleandoc(vars(cls).get("__doc__") or "") if isinstance(cls, type) else ""
    return Members(text) if re.search(_OTHERS, text) else None
