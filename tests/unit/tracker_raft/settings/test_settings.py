"""Settings: from where, in which order, and what is refused."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from authorities import Authorities
from click.testing import CliRunner

from peer import Peer
from peer.cli.group import main
from tracker_raft import TrackerClient, settings
from tracker_raft.config import Address
from tracker_raft.errors import BadRequest
from tracker_raft.identity import credentials
from tracker_raft.identity.principal import AccessRole
from tracker_raft.settings import PieceEncryption, Settings

ROOT = Path(__file__).parents[4]


def test_environment_before_file_before_default(tmp_path: Path) -> None:
    """Broken if the documented order is not kept, in any of the settings."""
    file = tmp_path / "p2p.toml"
    file.write_text(
        'trackers = ["a:1", "b:2"]\nlisten = "127.0.0.1:7"\nadvertise = "c"\ninsecure = true\n'
        'zone = "file"\nup = "500k"\ndown = 7\nidentity = "/key"\n'
        'pieces = "clear"\n'
    )
    assert Settings.load(file, {}) == Settings(
        ("a:1", "b:2"), "127.0.0.1:7", "c", insecure=True, zone="file", up_bytes_s=500_000,
        down_bytes_s=7, identity="/key", pieces=PieceEncryption.CLEAR,
    )  # fmt: skip
    environment = {
        "P2P_CONFIG": str(file),
        "P2P_TRACKERS": "c:3, d:4",
        "P2P_LISTEN": "127.0.0.1:8",
        "P2P_ADVERTISE": "e",
        "P2P_INSECURE": "0",
        "P2P_ZONE": "here",
        "P2P_UP": "1M",
        "P2P_DOWN": " ",  # an unset variable
        "P2P_IDENTITY": "none",
        "P2P_PIECES": "tls",
    }
    found = Settings.load(None, environment)
    assert found == Settings(
        ("c:3", "d:4"), "127.0.0.1:8", "e", insecure=False, zone="here", up_bytes_s=1_000_000,
        down_bytes_s=7, identity="none", pieces=PieceEncryption.TLS,
    )  # fmt: skip
    assert found.but(zone="given", bind=None).zone == "given"
    assert found.but(zone="given", bind=None).bind == "127.0.0.1:8"
    assert Settings.load(None, {"XDG_CONFIG_HOME": str(tmp_path)}) == Settings()


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ('trackres = ["a:1"]', "unknown setting 'trackres'"),
        ("trackers = 3", "trackers: 3: expected addresses"),
        ('pieces = "plain"', "pieces: 'plain': expected tls, clear, auto"),
        ("zone = 3", "zone: 3: expected text"),
        ('insecure = "perhaps"', "insecure: 'perhaps': expected true or false"),
        ('up = "fast"', "up: 'fast': expected bytes per second"),
        ("up = true", "up: True: expected bytes per second"),
        ("= ", "p2p.toml: "),
    ],
)
def test_a_file_that_cannot_be_is_named(tmp_path: Path, text: str, said: str) -> None:
    """Broken if a typing error in the file is passed over, or its place is not said."""
    file = tmp_path / "p2p.toml"
    file.write_text(text)
    with pytest.raises(BadRequest, match=re.escape(said)):
        Settings.load(file, {})
    result = CliRunner().invoke(main, ["ls", "--config", str(file)])
    assert result.exit_code == 2
    assert said in result.stderr


def test_a_file_that_was_named_must_be_there(tmp_path: Path) -> None:
    """Broken if a misspelt --config goes to the wrong cluster without a word."""
    with pytest.raises(BadRequest, match="No such file"):
        Settings.load(tmp_path / "none", {})


def test_programs_and_commands_take_the_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Broken if Python ignores what the commands honour."""
    file = tmp_path / "p2p.toml"
    file.write_text('trackers = ["127.0.0.1:1"]\nzone = "rack"\nlisten = "nonsense"\n')
    monkeypatch.setenv("P2P_CONFIG", str(file))
    monkeypatch.delenv("P2P_TRACKERS", raising=False)
    with TrackerClient() as client:
        assert [str(one) for one in client.configured] == ["127.0.0.1:1"]
    with pytest.raises(BadRequest, match="nonsense"):
        Peer()
    with Peer(bind="127.0.0.1:0") as peer:  # an argument comes first
        assert peer.zone == "rack"
    assert CliRunner().invoke(main, ["get", "a"]).exit_code == 2
    assert "nonsense" in CliRunner().invoke(main, ["get", "a"]).stderr


def test_the_documented_variables_are_those_of_the_code() -> None:
    """Broken if a variable is read that no page tells of, or told of and not read."""
    pages = (
        ROOT / "docs" / name for name in ("settings.md", "fleet/settings.md", "fleet/agent.md")
    )
    page = "".join(one.read_text(encoding="utf-8") for one in pages)
    first_cells = re.findall(r"^\| (`P2P_[^|]+)\|", page, re.MULTILINE)
    documented = set(re.findall(r"`(P2P_[A-Z_]+)`", "".join(first_cells)))
    read = {
        name
        for package in ("peer", "tracker_raft")
        for path in (ROOT / package).rglob("*.py")
        for name in re.findall(r"[\"'](P2P_[A-Z_]+)[\"']", path.read_text(encoding="utf-8"))
    }
    assert documented == read | set(settings._VARIABLES)


def test_the_documented_keys_are_those_of_the_settings_file() -> None:
    """Broken if a page names a key that the file refuses, or no page names one that it takes."""
    pages = (ROOT / "docs" / name for name in ("settings.md", "fleet/settings.md"))
    page = "".join(one.read_text(encoding="utf-8") for one in pages)
    documented = dict(re.findall(r"^\| `(P2P_\w+)` \| `(\w+)` \|", page, re.MULTILINE))
    assert documented == {f"P2P_{key.upper()}": key for key in settings._KEYS if key != "switch"}


SECRET = "c2VjcmV0c2VjcmV0c2VjcmU"
LINE = f"p2p+join://10.0.0.1:7000/{'A' * 43}/{SECRET}"


@pytest.mark.parametrize("mistyped", [f'"{LINE}"', f"'{LINE}'", LINE[1:], f"{LINE}/"])
@pytest.mark.parametrize("option", ["node --join", "join", "status --trackers", "get x --trackers"])
def test_no_error_shows_the_secret_of_a_join_line(
    option: str, mistyped: str, tmp_path: Path
) -> None:
    """Broken: a line with one wrong character, or in quotes that an environment file keeps, is in
    the system's log with its secret."""
    environment = {"XDG_CONFIG_HOME": str(tmp_path), "P2P_NODE_DATA_DIR": str(tmp_path / "n")}
    result = CliRunner().invoke(main, [*option.split(), mistyped], env=environment)
    assert result.exit_code == 2 and SECRET not in result.output + repr(result.exception)


def test_another_name_of_this_machine_is_no_other_cluster(tmp_path: Path) -> None:
    """Broken: 'localhost' in the place of 127.0.0.1 sends everything in the clear, to whoever
    listens there."""
    directory = Authorities(tmp_path).credentials(AccessRole.READER, "ann").directory
    credentials.write(directory / credentials.ADDRESSES, b"127.0.0.1:7000\n10.0.0.1:7000\n")
    joined = Settings(identity=str(directory))
    for listed in ("127.0.0.1:7000", "localhost:7000", "[::1]:7000", "10.0.0.9:7010"):
        assert joined.credentials_for([Address.parse(listed)]) is not None, listed
    assert joined.credentials_for([Address.parse("127.0.0.1:7010")]) is None
