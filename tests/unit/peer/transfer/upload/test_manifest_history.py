"""The older manifests that a seeder remembers. If a test here fails, a receiver gets a whole
manifest for a small edit, a stranger learns about a manifest, or a share grows without bound."""

from __future__ import annotations

import random
import weakref
from types import SimpleNamespace
from typing import Any

import pytest
from manifest_edits import PIECE, entry, folder, renamed, some_edit

from peer.content.difference import applied
from peer.content.editing import edited
from peer.content.manifest import Kind, Manifest, decode, secret_of
from peer.transfer.protocol.messages import proof
from peer.transfer.upload import history as module
from peer.transfer.upload.history import ManifestHistory

KEY = "ab" * 16


def served(manifest: Manifest) -> Any:
    return SimpleNamespace(id=manifest.id, manifest=manifest, encoded=manifest.encode())


def named(base: Manifest, new: Manifest) -> tuple[bytes, bytes]:
    return base.id, proof(secret_of(base.encode()), new.id, KEY)


def remembering(*versions: Manifest, holder: object = "share") -> ManifestHistory:
    history = ManifestHistory({}.get, {}.get)
    for one in versions:
        history.add(served(one), holder)
    return history


def sent(history: ManifestHistory, base: Manifest, new: Manifest) -> int | None:
    """The size of the difference that a peer with ``base`` gets, which must be right."""
    if (found := history.answer(served(new), [named(base, new)], KEY)) is None:
        return None
    assert applied(base, found[1], len(new.encode())).id == new.id
    return len(found[1])


def saves(count: int, files: int = 100) -> list[Manifest]:
    versions = [folder(files)]
    for number in range(count):
        versions.append(edited(versions[-1], [entry("notes", number)]))
    return versions


@pytest.mark.parametrize("in_place_max", [0, module.IN_PLACE_MAX])
def test_any_earlier_version_is_a_base_also_after_an_edit_was_undone(
    in_place_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "IN_PLACE_MAX", in_place_max)
    chance, versions = random.Random(1), [folder(40)]
    history = remembering(*versions)
    for _ in range(100):
        undoes = chance.random() < 0.2
        versions.append(chance.choice(versions) if undoes else some_edit(chance, versions[-1]))
        history.add(served(versions[-1]), "share")
        assert sent(history, chance.choice(versions), chance.choice(versions[-3:]))


def test_many_saves_of_a_file_cost_one_and_need_no_whole_manifests(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "WHOLE_BYTES_MAX", 0)
    versions = saves(300)
    assert sent(remembering(*versions), versions[0], versions[-1]) < 70


def test_no_manifest_is_kept_alive() -> None:
    versions = saves(2)
    history, alive = remembering(*versions), [weakref.ref(one) for one in versions]
    first, last = decode(versions[0].encode()), decode(versions[-1].encode())
    del versions
    assert [one() for one in alive] == [None] * 3
    assert sent(history, first, last) < 70


def test_the_oldest_steps_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "STEPS_BYTES_MAX", 5000)
    versions = saves(20)
    history = remembering(*versions)
    assert sent(history, versions[5], versions[-1]) is None
    assert sent(history, versions[15], versions[-1])


def test_the_oldest_unrelated_manifests_are_forgotten(monkeypatch: pytest.MonkeyPatch) -> None:
    versions = saves(5)
    monkeypatch.setattr(module, "WHOLE_BYTES_MAX", 4 * len(versions[0].encode()))
    history = remembering(*versions, holder=None)
    assert sent(history, versions[0], versions[-1]) is None
    assert sent(history, versions[3], versions[-1])


def test_a_base_that_takes_too_much_work_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "WORK_MAX", 500)
    versions = [renamed(folder(100), "", f"{number}/") for number in range(10)]
    history = remembering(*versions)
    assert sent(history, versions[0], versions[-1]) is None
    assert sent(history, versions[7], versions[-1])


def test_served_and_stored_manifests_are_bases_and_the_first_known_one_is_used() -> None:
    unknown, old, stored, new = saves(3)
    history = ManifestHistory({old.id: served(old)}.get, {stored.id: stored.encode()}.get)
    assert sent(history, old, new)
    assert sent(history, stored, new)
    bases = [named(one, new) for one in (unknown, old, stored)]
    assert history.answer(served(new), bases, KEY)[0] == 1


def test_a_difference_is_never_larger_than_the_whole() -> None:
    old, new = folder(100), Manifest(Kind.TREE, PIECE, (entry("a", 1, 40),))
    scattered = edited(folder(2000), removed=[one.path for one in folder(2000).files[1::2]])
    few = edited(scattered, removed=[one.path for one in scattered.files[3:]])
    single = Manifest(Kind.FILE, PIECE, (entry("", 1, 40),))
    history = remembering(old, scattered, single)
    assert sent(history, old, new) < len(new.encode())
    assert sent(history, scattered, few) < len(few.encode())
    assert sent(history, single, new) is None
    unrelated = Manifest(Kind.TREE, PIECE, tuple(entry(f"x{n:03}", n) for n in range(100)))
    assert sent(history, old, unrelated) is None


@pytest.mark.parametrize("holder", [None, "share"])
def test_the_id_of_a_base_or_the_proof_of_another_peer_reveals_nothing(holder: object) -> None:
    old, other, new = saves(2)
    history = remembering(old, new, holder=holder)
    assert sent(history, old, new)
    for base in (old.id, b""), (old.id, proof(old.id, new.id, KEY)), named(old, other):
        assert history.answer(served(new), [base], KEY) is None
    assert history.answer(served(new), [named(old, new)], "cd" * 16) is None
