"""The completion scripts of bash, zsh and fish, and the replies that they get.

Click's scripts suit only commands and options. The one for bash quotes nothing, and splits words at
``:`` and ``@``. Those for bash and zsh add a space after ``team/``. The one for fish is broken in
click 8.4.0 and 8.4.1, which also reply in another form. Users keep the script that an earlier
release has installed, so the replies suit click's other scripts too.
"""

from __future__ import annotations

import io
import os
from collections.abc import Sequence
from contextlib import redirect_stderr
from typing import Final

from click.shell_completion import (
    BashComplete,
    CompletionItem,
    FishComplete,
    ShellComplete,
    ZshComplete,
    add_completion_class,
)

from tracker_raft.cli.tab import words
from tracker_raft.cli.tab.parameters import UNQUOTED
from tracker_raft.support.output.hints import SELECTING

_BASH: Final = """\
%(complete_func)s() {
    local IFS=$'\\n' offer offers
    offers=$(COMP_WORDS="${COMP_WORDS[*]}" COMP_CWORD=$COMP_CWORD _TAB_REPLACED="${2-}" \\
        _TAB_BEFORE="${COMP_LINE:+${COMP_LINE:0:COMP_POINT}}" \\
        _TAB_AFTER="${COMP_LINE:+${COMP_LINE:COMP_POINT}}" \\
        %(complete_var)s=bash_complete env "$1" 2>/dev/null)
    COMPREPLY=()
    while read -r offer; do
        case $offer in
            dir,*) compopt -o dirnames ;;
            file,*) compopt -o default ;;
            plain,*[/@]) COMPREPLY+=("${offer#*,}"); compopt -o nospace 2>/dev/null ;;
            plain,*) COMPREPLY+=("${offer#*,}") ;;
        esac
    done <<< "$offers"
    return 0
}

complete -o nosort -F %(complete_func)s %(prog_name)s
"""

_ZSH: Final = """\
#compdef %(prog_name)s

%(complete_func)s() {
    local -a response whole partial described
    local type key description
    (( ! $+commands[%(prog_name)s] )) && return 1

    response=("${(@f)$(env COMP_WORDS="${words[*]}" COMP_CWORD=$((CURRENT-1)) \\
        %(complete_var)s=zsh_complete %(prog_name)s 2>/dev/null)}")
    [[ $PREFIX == -*=* ]] && compset -P 1 '*='
    for type key description in $response; do
        if [[ $type == dir ]]; then
            _path_files -/
        elif [[ $type == file ]]; then
            _path_files -f
        elif [[ $description != _ ]]; then
            described+=("$key:$description")
        elif [[ $key == *[/@] ]]; then
            partial+=("$key")
        else
            whole+=("$key")
        fi
    done
    (( $#described )) && _describe -V unsorted described
    (( $#partial )) && compadd -V unsorted -S '' -a partial
    (( $#whole )) && compadd -V unsorted -a whole
    (( compstate[nmatches] ))
}

if [[ $zsh_eval_context[-1] == loadautofunc ]]; then
    %(complete_func)s "$@"
else
    compdef %(complete_func)s %(prog_name)s
fi
"""

_FISH: Final = """\
function %(complete_func)s
    set -l line (commandline --current-process --cut-at-cursor | string collect)
    set -l word (commandline --current-token | string collect)
    for offer in (env COMP_WORDS="$line" COMP_CWORD="$word" \\
            %(complete_var)s=fish_complete %(prog_name)s 2>/dev/null)
        set -l parts (string split --max 1 -- , $offer)
        switch $parts[1]
            case dir
                __fish_complete_directories $parts[2]
            case file
                __fish_complete_path $parts[2]
            case plain
                printf '%%s\\n' $parts[2]
        end
    end
end

complete --no-files --command %(prog_name)s --arguments '(%(complete_func)s)'
"""


def register() -> None:
    """Make click use these scripts and replies."""
    for shell in (_Bash, _Zsh, _Fish):
        add_completion_class(shell)


class _Shell(ShellComplete):
    later: Sequence[str] = ()
    """The words after the cursor."""

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem]:
        with redirect_stderr(io.StringIO()):  # a warning would land in the middle of the line
            line = [*map(_expanded, _with_selection(args, self.later))]
            offers = super().get_completions(line, incomplete)
            return [found for one in offers if (found := self.for_script(one)) is not None]

    def for_script(self, offer: CompletionItem) -> CompletionItem | None:
        """Return the offer as the script takes it, or None if it cannot. Zsh and fish quote what
        they insert."""
        return CompletionItem(offer.value) if offer.type == UNQUOTED else offer


class _Bash(_Shell, BashComplete):
    source_template = _BASH

    def get_completion_args(self) -> tuple[list[str], str]:
        before, after = os.environ.get("_TAB_BEFORE", ""), os.environ.get("_TAB_AFTER", "")
        replaced = os.environ.get("_TAB_REPLACED", "")
        self._can_quote = bool(before)
        if not before:  # click's script
            text, end = os.environ["COMP_WORDS"], int(os.environ["COMP_CWORD"]) + 1
            parts = [*(text.split("\n") if "\n" in text else text.split()), ""]
            before, replaced = words.joined(parts[:end]), words.replaced_part(parts[:end])
            after = f" {words.joined(parts[end:])}"
        _, *args, incomplete = typed = words.split(before).words
        # The dot makes the word under the cursor count, even if it is empty.
        self.later = words.split(f"{before}.{after}").words[len(typed) :]
        self._kept = words.split(before.removesuffix(replaced))
        option, equals, _ = incomplete.partition("=")
        self._option = option + equals if equals and option.startswith("-") else ""
        return args, incomplete

    def for_script(self, offer: CompletionItem) -> CompletionItem | None:
        """Cut off the start of the word that bash keeps, and quote the rest."""
        if offer.type not in ("plain", UNQUOTED):
            return offer
        rest = (self._option + offer.value).removeprefix(self._kept.words[-1])
        text = words.quoted(rest, self._kept.quote)
        if text is None or (offer.type == UNQUOTED and not self._can_quote):
            return None
        return CompletionItem(text)


class _Zsh(_Shell, ZshComplete):
    source_template = _ZSH

    def get_completion_args(self) -> tuple[list[str], str]:
        end = int(os.environ["COMP_CWORD"])
        typed = words.split(os.environ["COMP_WORDS"]).words
        # An empty word under the cursor leaves only a second space.
        if end < len(typed) and _is_gap(os.environ["COMP_WORDS"], end):
            typed.insert(end, "")
        self.later = typed[end + 1 :]
        return typed[1:end], "".join(typed[end : end + 1])


class _Fish(_Shell, FishComplete):
    source_template = _FISH

    def format_completion(self, item: CompletionItem) -> str:
        described = f"\t{' '.join(item.help.split())}" if item.help else ""
        return f"{item.type},{item.value}{described}"

    def for_script(self, offer: CompletionItem) -> CompletionItem | None:
        # Click's script would cut a name at its comma.
        is_cut = offer.type in ("plain", UNQUOTED) and "," in offer.value
        return None if is_cut else super().for_script(offer)


def _is_gap(line: str, number: int) -> bool:
    """Return whether two spaces follow the first ``number`` words of ``line``."""
    starts = (words.split(line[: at + 1]) for at in range(len(line)) if line.startswith("  ", at))
    return any(one.words[number:] == [""] and not one.quote for one in starts)


def _with_selection(args: list[str], later: Sequence[str]) -> list[str]:
    """Add those of the ``later`` words that select a cluster. They go before a last option, which
    may be waiting for the word under the cursor."""
    found: list[str] = []
    for word, following in zip(later, [*later[1:], ""], strict=False):
        option, equals, value = word.partition("=")
        if option in SELECTING:
            found.append(f"{option}={value if equals else following}")
    end = len(args) - (len(args) > 1 and args[-1].startswith("-") and args[-1] != "-")
    return [*args[:end], *found, *args[end:]] if args else args


def _expanded(word: str) -> str:
    """Expand ``~`` and exported variables, as in ``--data-dir ~/trackers``."""
    option, equals, value = word.partition("=") if word.startswith("-") else ("", "", word)
    return option + equals + os.path.expanduser(os.path.expandvars(value))  # noqa: PTH111 any text
