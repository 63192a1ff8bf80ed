"""Sizes, rates, durations, hashes, labels and names as people type them."""

from __future__ import annotations

import re
import unicodedata
from contextlib import suppress

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tracker_raft.errors import BadRequest
from tracker_raft.fleet.protocol.agents import check_labels, join_labels
from tracker_raft.protocol.fields import INTEGER_MAX, check_new_name
from tracker_raft.settings import FILE_BYTES_MAX, PieceEncryption, Settings
from tracker_raft.support import values
from tracker_raft.support.output.escape import has_hidden, shown
from tracker_raft.support.values import decoded, digest_of, labels_of, rate_of, seconds_of, size_of

quick = settings(max_examples=60, derandomize=True, deadline=None)
PERSIAN = "\u0645\u062f\u0644\u200c\u0647\u0627"

READ = {
    size_of: {
        "2TiB": 2**41,
        "500Gi": 500 * 2**30,
        "1.5 TB": 15 * 10**11,
        "2Tb": 2 * 10**12,
        "500kb": 500_000,
        "1": 1,
        "1e9": 10**9,
        "1_000 bytes": 1000,
        ".5k": 500,
        "200G\r": 2 * 10**11,
        '"2\u00a0GB"': 2 * 10**9,
        "\u06f2k": 2000,
    },
    rate_of: {
        "50MiB/s": 50 * 2**20,
        "100Mbit": 12_500_000,
        "1Gbps": 125_000_000,
        "8 kbit/s": 1000,
        "500kb": 500_000,
        "12mb/s": 12 * 10**6,
        "1GB/s": 10**9,
        "2MBps": 2 * 10**6,
        1e6: 10**6,
    },
    seconds_of: {
        "30s": 30,
        "60": 60,
        "1h30m": 5400,
        "1.5h": 5400,
        "30min": 1800,
        "7d": 604_800,
        "1w": 604_800,
        "1 hour 5 minutes": 3900,
        "250ms": 0.25,
        "2H": 7200,
        "1e3": 1000,
        "0": 0,
        "inf": values.DURATION_MAX_S,
        "1e99": values.DURATION_MAX_S,
    },
    labels_of: {
        "gpu = H200": {"gpu": "H200"},
        'b = "NVIDIA  H200" , a=1': {"a": "1", "b": "NVIDIA H200"},
        "site=zu\u0308rich,site=z\u00fcrich": {"site": "z\u00fcrich"},
        f"a={PERSIAN},cpu=Xeon(R) @ 2.2GHz": {"a": PERSIAN, "cpu": "Xeon(R) @ 2.2GHz"},
    },
}
REFUSED = {
    size_of: {
        "1,5G": "comma",
        "5Gbit": "in bits",
        "5G/s": "a rate",
        "0": "at least 1",
        "-1": "bytes",
        "9000Pi": "less than",
        "5X": "such as",
        "9" * 5000: "such as",
        "5ib": "such as",
    },
    rate_of: {
        "1Gb/s": "write 1Gbit/s or 1GB/s",
        "100Mb": "bits or bytes",
        "1Gib": "bits or bytes",
        "5MBPS": "write 5Mbit/s or 5MB/s",
        "1bit": "at least 1",
        "5Mps": "such as",
    },
    seconds_of: {
        "1M": "minutes or months",
        "1y": "write days",
        "1h30": "each number a unit",
        "1:30": "each number a unit",
        "1,5h": "comma",
        "nan": "a time",
        "-1": "a time",
        "5x": "the unit 'x'",
        "": "a time",
    },
    labels_of: {
        "gpu=a zone=b": "second '='",
        "gpu!=a": "key",
        "gpu=h*": "letter or digit",
        "a=<b>": "letter or digit",
        "a=b\u200bc": "invisible",
        "a=\x1b[2J": "invisible",
        " ": "KEY=VALUE",
        "a=": "KEY=VALUE",
        "host=a b": "host",
        "a=" + "ü" * 65: "130 bytes",
    },
    digest_of: {"ab" * 20: "has 40 digits", "md5:" + "a" * 64: "SHA-256"},
}


@pytest.mark.parametrize("parse", READ)
def test_usual_forms_are_read(parse) -> None:
    assert {text: parse(text) for text in READ[parse]} == READ[parse]


@pytest.mark.parametrize("parse", REFUSED)
def test_a_refusal_names_its_cause(parse) -> None:
    for text, cause in REFUSED[parse].items():
        with pytest.raises(BadRequest, match=re.escape(cause)):
            parse(text)


@quick
@given(st.integers(1, 8000), st.integers(1, 5), st.booleans(), st.sampled_from(["", " "]))
def test_amounts_are_exact_in_every_unit(count, power, is_binary, space) -> None:
    text = f"{count}{space}{' kMGTP'[power]}{'i' * is_binary}"
    exact = count * (1024 if is_binary else 1000) ** power
    assert size_of(text) == size_of(f"{text}B") == size_of(str(exact)) == exact
    assert rate_of(f"{text}B/s") == rate_of(f"{text}b".lower()) == exact
    assert rate_of(f"{text}bit") == rate_of(f"{text}bps") == exact // 8


@quick
@given(st.integers(0, 10**9), st.sampled_from(["", " "]))
def test_a_duration_is_the_sum_of_its_parts(seconds, space) -> None:
    parts, left = [], seconds
    for unit, length in {"w": 604_800, "d": 86_400, "h": 3600, "min": 60, "s": 1}.items():
        count, left = divmod(left, length)
        parts.append(f"{count}{unit}")
    assert seconds_of(space.join(parts)) == seconds_of(seconds) == seconds
    assert seconds_of(seconds, "ms") == seconds_of(f"{seconds}ms", "h")


@quick
@given(st.binary(min_size=32, max_size=32), st.sampled_from(["", "sha256:", "SHA256:"]))
def test_a_hash_is_read_in_either_case(digest, prefix) -> None:
    assert digest_of(prefix + digest.hex()) == digest_of(prefix + digest.hex().upper()) == digest


WORDS = [*'0159.,_-+e kMGiBbs/hw:="\0\u0663\u00b2\u212a\ud800', "bit", "ps", "inf", "nan"]


@pytest.mark.full
@settings(quick, max_examples=300)
@given(st.lists(st.sampled_from(WORDS), max_size=5).map("".join), st.sampled_from(["", "1"]))
def test_any_text_gives_a_value_in_range_or_a_refusal(text, first) -> None:
    for parse, least in (size_of, 1), (rate_of, 1), (seconds_of, 0):
        with suppress(BadRequest):
            assert least <= parse(first + text) <= INTEGER_MAX


@quick
@given(st.text("aZ9 \u00a0\u00fc\u00c5\u6771\ud55c.(", max_size=12))
def test_equal_labels_are_logged_alike(rest) -> None:
    forms = (unicodedata.normalize(form, f" k = v{rest}") for form in ("NFC", "NFD"))
    (logged,) = {join_labels(labels_of(text)) for text in forms}
    assert check_labels("on", logged) == join_labels(labels_of(logged)) == shown(logged)


SPELLED = [PERSIAN, "\u0915\u094d\u200d\u0937", "👩🏽\u200d🔬", "🏳\ufe0f\u200d🌈", "1\ufe0f\u20e3"]


def test_joiners_are_kept_only_where_spelling_needs_them() -> None:
    for name in SPELLED:
        assert check_new_name(name) == shown(name) == name
    # U+062F never joins the next letter, so nothing shows the non-joiner after it.
    alike = ["\u062f\u200c\u0644", "\u0644\u200c", PERSIAN.replace("\u200c", "\u200c" * 2)]
    for name in (*alike, "a\u200cb", "🔬\u200d", "a\ufe0f", "🔬\ufe0f\ufe0f"):
        with pytest.raises(BadRequest, match="invisible"):
            check_new_name(name)


@quick
@given(st.lists(st.sampled_from([*SPELLED, "\u200c"])).map("".join), st.integers(0, 40))
def test_a_cut_leaves_no_loose_joiner(text, most) -> None:
    assert not has_hidden(shown(text, most))


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
@pytest.mark.parametrize("line", [b"pw.txt\r\n", b"pw.txt\n", b"secrets\n"])
def test_a_line_that_a_shell_has_appended_to_utf_16_is_not_ignored(encoding, line) -> None:
    with pytest.raises(BadRequest, match="save it as UTF-8"):
        decoded("\ufeff*.tmp\r\n".encode(encoding) + line)


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32", "latin-1"])
def test_a_file_in_another_encoding_is_refused_with_the_cure(encoding) -> None:
    with pytest.raises(BadRequest, match="save it as UTF-8"):
        decoded('zone = "z\u00fcrich"'.encode(encoding))


@pytest.mark.parametrize(
    ("encoding", "mark"),
    [("utf-8", ""), *((one, "\ufeff") for one in ("utf-8", "utf-16-le", "utf-16-be"))],
)
def test_a_settings_file_from_windows(tmp_path, encoding, mark) -> None:
    file = tmp_path / "p2p.toml"
    text = f'{mark}pieces = "TLS"\r\nzone = "zu\u0308rich"\r\nup = "100Mbit"\r\n'
    file.write_bytes(text.encode(encoding))
    assert Settings.load(file, {"P2P_DOWN": '"1MiB/s"\r'}) == Settings(
        pieces=PieceEncryption.TLS, zone="z\u00fcrich", up_bytes_s=12_500_000, down_bytes_s=2**20
    )


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b'\nzone = "z\xfcrich"', "line 2 is not UTF-8"),
        (b"#" * FILE_BYTES_MAX + b'\nup = "1M"', "more than"),
        (b'pieces = ["tls"]', "expected tls"),
        ('\nup =\u00a0"1M"\n'.encode(), r"line 2.*up =\\xa0"),
    ],
    ids=["latin-1", "long", "list", "no-break space"],
)
def test_a_settings_file_that_cannot_be_read(tmp_path, data, cause) -> None:
    (tmp_path / "p2p.toml").write_bytes(data)
    with pytest.raises(BadRequest, match=f"p2p.toml: .*{cause}"):
        Settings.load(tmp_path / "p2p.toml", {})
