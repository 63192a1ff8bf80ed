"""The manual has the parts of the code: the library's pages are complete without the fleet's."""

import re
from pathlib import Path

import pytest

DOCS = Path(__file__).resolve().parent.parent / "docs"
FLEET_TERMS = re.compile(
    r"\b(agents?|fleets?|hosts|rollouts?|placements?|push(?:es|ed)?|gateways?|origins?"
    r"|evict\w*|switch commands?)\b",
    re.IGNORECASE,
)


def listed_under(part):
    """The pages that docs/README.md lists under the headings of a part."""
    sections = (DOCS / "README.md").read_text(encoding="utf-8").split("\n## ")
    own = "".join(section for section in sections if section.startswith(part))
    return re.findall(r"^- \[.+?\]\((.+?)\)", own, re.MULTILINE)


def unexplained(text):
    """The fleet's terms in lines that do not link to its part."""
    lines = (line for line in text.splitlines() if "](fleet/" not in line)
    prose = (re.sub(r"\]\([^)\s]+\)|`[^`]+`", "", line) for line in lines)
    return [f"{found[0]}: {line[:80]}" for line in prose if (found := FLEET_TERMS.search(line))]


def test_a_term_of_the_fleet_needs_a_link_in_its_line():
    assert unexplained("An [agent](fleet/agent.md) has a store.\nPeers store pieces.") == []
    assert unexplained("Ask [the agent](agent.md).") == ["agent: Ask [the agent."]


@pytest.mark.parametrize("page", listed_under("The library"))
def test_the_library_needs_no_term_of_the_fleet(page):
    """Broken: a user of the library must learn the fleet to understand a sentence."""
    assert unexplained((DOCS / page).read_text(encoding="utf-8")) == []


def test_each_part_has_its_folder():
    assert [page for page in listed_under("The library") if "/" in page] == []
    in_folder = {page.relative_to(DOCS).as_posix() for page in DOCS.glob("fleet/**/*.md")}
    assert {*listed_under("Fleets")} == in_folder
