"""A tracker that remembers a record must hold what a restarted one would unpack."""

import random

import msgpack

from tracker_raft.machine.names.record import Version, VersionHistory, to_pack, unpack, with_pair
from tracker_raft.machine.names.written_records import WrittenRecords
from tracker_raft.machine.snapshot.digest import Digest


def version(chance, number):
    rest = [(), (b"sig",), (b"", b"account"), (b"sig", b"account", (5, "ann", "a=b", 3))]
    return Version(number, chance.randbytes(32), 1, 2, 16384, "", "", *chance.choice(rest))


def test_the_bytes_and_the_history_are_those_of_packing_all():
    chance, records, history = random.Random(1), WrittenRecords(), VersionHistory()
    for number in range(1, 300):
        kept = [one for one in history.kept if chance.random() < 0.98]
        if kept and chance.random() < 0.2:
            at = chance.randrange(len(kept))
            kept[at] = version(chance, kept[at].version)
        tags = with_pair(history.tags, chance.choice("abc"), chance.choice([0, number]))
        history = VersionHistory(number, [*kept, version(chance, number)], tags, history.pointers)
        history = history._replace(keep=chance.choice([0, 0, 7]))
        history = history.with_pointers({chance.choice(["", *"abc"]): chance.choice([b"", b"p"])})
        packed = records.pack("m", history)
        assert packed == msgpack.packb(to_pack(history))
        history = records.unpack("m", packed)
        assert history == unpack(packed)


def test_an_item_that_is_replaced_often_is_hashed_in_its_first_and_last_state(monkeypatch):
    digest, plain, values = Digest(), Digest(), [b"%d" % number for number in range(2000)]
    digest.add("file", "m", values[0])
    digest.settle()
    hashed, hashes = [], Digest._hashes
    monkeypatch.setattr(Digest, "_hashes", lambda one, x: (hashed.extend(x), hashes(one, x))[1])
    for old, new in zip(values, values[1:], strict=False):  # noqa: RUF007
        digest.replace("file", "m", old, new)
    digest.settle()
    assert [item[-1] for item in hashed] == [values[0], values[-1]]
    plain.add("file", "m", values[-1])
    assert digest.hex() == plain.hex()
