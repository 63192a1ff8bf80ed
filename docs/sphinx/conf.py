"""The manual as a site: ``sphinx-build -W -c docs/sphinx . site``.

The source directory is the repository's root, so a relative link means the same here and there. A
link to a file that is no page becomes a download.
"""

import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parents[1])]

from tracker_raft import __version__  # noqa: E402

project = "tracker-raft"
release = __version__
extensions = ["myst_parser", "navigation", "references", "links"]

root_doc = "README"
include_patterns = ["*.md", "docs/**", "bench/*.md", "tests/defects/README.md"]
exclude_patterns = [".*"]
myst_heading_anchors = 4
smartquotes = False  # it would turn the hyphens of an option into a dash
highlight_language = "none"

python_maximum_signature_line_length = 88
python_use_unqualified_type_names = True
toc_object_entries_show_parents = "hide"

html_theme = "furo"
html_title = f"{project} {release}"
html_show_copyright = False
html_copy_source = False
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]
