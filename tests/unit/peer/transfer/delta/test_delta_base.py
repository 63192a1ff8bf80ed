"""Reading the joined files of a base."""

from peer.transfer.delta.base import Base


def test_reading_into_a_buffer_gives_what_reading_gives(tmp_path):
    for name, data in {"a": b"abc", "b": b"", "c": b"defg", "d": b"hi"}.items():
        (tmp_path / name).write_bytes(data)
    base = Base.at(tmp_path)
    assert base.read(0, 99) == b"abcdefghi"
    for is_gone in (False, True):
        if is_gone:
            (tmp_path / "c").unlink()
        for offset in (*range(11), 2**63):
            for length in range(11):
                into = memoryview(bytearray(length))
                assert into[: base.read_into(offset, into)] == base.read(offset, length)
