"""After a restore, machines read the restored versions, and keep the copies of lost ones."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

import pytest
from advice import typed
from fleet.agent_world import running_agent, socket_directory
from restored_service import NAME, STABLE, RestoredService, text_at
from waiting import LIMIT_S, wait_until

from peer import Occupied
from peer.assembly.fetching_peer import parts_of
from tracker_raft import NotTrusted, restore

pytestmark = pytest.mark.full

KEEPS = "keeps its newer copy"


@pytest.fixture
def ends():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def service(own_machine, ends):
    return RestoredService(own_machine, ends)


@contextmanager
def subscriber(peer, *arguments, **options):
    """Give the texts that a running subscriber has received. It must not end by itself."""
    texts = []
    with ThreadPoolExecutor(1) as pool, closing(peer.follow(*arguments, **options)) as following:
        running = pool.submit(lambda: [texts.append(text_at(one.path)) for one in following])
        yield texts
        assert not running.done(), running.exception()
    running.result(LIMIT_S)


def lose_second_version(service, reference, dest, **options):
    service.publish("one", **options)
    service.back_up()
    service.publish("lost", **options)
    service.peer().fetch(reference, dest)
    service.restore()


@pytest.mark.parametrize("folder", [True, False], ids=["folder", "file"])
@pytest.mark.parametrize("reference", [NAME, STABLE])
def test_reads_get_the_restored_version_and_an_update_keeps_the_lost_one(
    service, reference, folder
):
    copy, new = service.top / "copy", service.top / "new"
    lose_second_version(service, reference, copy, folder=folder)
    me = service.peer()
    with me.open(reference, *["text"] * folder) as file:
        assert file.read() == b"one"
    for _ in range(2):
        assert text_at(me.fetch(reference, new, update=True).path) == "one"
    with pytest.raises(Occupied, match=f"{KEEPS}.*delete=True"):
        me.fetch(reference, copy, update=True)
    get = "get", reference, "-o", copy, "--update", *service.options
    assert "--delete" in typed(*get, status=1)
    assert text_at(copy) == "lost"

    typed(*get, "--delete")
    assert text_at(copy) == "one"


@pytest.mark.parametrize("reference", [NAME, STABLE])
def test_an_update_keeps_the_file_from_which_a_lost_version_was_published(service, reference):
    service.publish("one", folder=False)
    service.back_up()
    (source := service.top / "source").write_text("lost")
    service.publisher.share(source, NAME, replace=True, tag="stable")
    service.restore()
    with pytest.raises(Occupied, match=KEEPS):
        service.peer().fetch(reference, source, update=True)
    assert text_at(source) == "lost"


def test_an_update_goes_on_with_a_version_that_has_the_lost_number(service):
    lose_second_version(service, NAME, copy := service.top / "copy")
    assert service.publish("again").version == 2
    assert text_at(service.peer().fetch(NAME, copy, update=True).path) == "again"


@pytest.mark.parametrize("folder", [True, False], ids=["folder", "file"])
def test_a_copy_that_is_older_than_the_restored_version_is_updated(service, folder):
    me, copy = service.peer(), service.top / "copy"
    service.publish("one", folder=folder)
    me.fetch(NAME, copy)
    service.publish("two", folder=folder)
    service.back_up()
    service.publish("lost", folder=folder)
    me.fetch(NAME, service.top / "other")
    service.restore()
    assert text_at(service.peer().fetch(NAME, copy, update=True).path) == "two"


def test_a_part_of_the_restored_version_is_updated_and_one_of_the_lost_version_is_not(service):
    me, old, new = service.peer(), service.top / "old", service.top / "new"
    service.publish("one")
    service.back_up()
    service.publish("lost")
    me.fetch(NAME, old, include="text")
    service.restore()
    me = service.peer()
    for _ in range(2):
        assert text_at(me.fetch(NAME, new, include="text", update=True).path) == "one"
    with pytest.raises(Occupied, match=KEEPS):
        me.fetch(NAME, old, include="text", update=True)


def test_a_lost_removal_does_not_bring_the_removed_version_back_to_a_copy(service):
    copy = service.top / "copy"
    service.publish("good", tag=None)
    service.publish("bad", tag=None)
    service.back_up()
    service.client.remove(f"{NAME}@v2")
    service.peer().fetch(NAME, copy)
    service.restore()
    assert text_at(service.peer().fetch(NAME, service.top / "new").path) == "bad"
    with pytest.raises(Occupied, match=KEEPS):
        service.peer().fetch(NAME, copy, update=True)


def test_a_tag_that_moves_back_and_a_removal_reach_copies_as_usual(service):
    me, by_tag, by_name = service.peer(), service.top / "by_tag", service.top / "by_name"
    service.publish("one")
    service.publish("two")
    me.fetch(STABLE, by_tag)
    me.fetch(NAME, by_name)
    service.client.tag(f"{NAME}@v1", "stable")
    assert text_at(me.fetch(STABLE, by_tag, update=True).path) == "one"
    service.client.remove(f"{NAME}@v2")
    assert text_at(me.fetch(NAME, by_name, update=True).path) == "one"


@pytest.mark.parametrize("follows", [False, True], ids=["update", "follow"])
def test_a_tag_that_moves_after_the_look_up_leads_to_no_step_back(service, monkeypatch, follows):
    lose_second_version(service, STABLE, copy := service.top / "copy")
    me, due = service.peer(), [lambda: service.publish("next")]
    seen_later = parts_of(me).fetcher.resolver.seen_later

    def after_the_move(*arguments):
        while due:
            due.pop()()
        return seen_later(*arguments)

    monkeypatch.setattr(parts_of(me).fetcher.resolver, "seen_later", after_the_move)
    if follows:
        with me.follow(STABLE, copy) as following:
            assert text_at(next(following).path) == "next"
    else:
        assert text_at(me.fetch(STABLE, copy, update=True).path) == "next"


def test_pinned_signers_refuse_the_restored_version(own_machine, ends):
    service = RestoredService(own_machine, ends, trust="pinned")
    lose_second_version(service, STABLE, service.top / "copy")
    with pytest.raises(NotTrusted, match="v2 was there before"):
        service.peer().fetch(STABLE, service.top / "new")


def test_a_copy_stays_after_a_restore_with_new_authorities(service):
    """The machine has joined again, so it remembers the lost version under another cluster."""
    top, me = service.top, service.peer()
    service.publish("one")
    service.back_up()
    service.publish("lost")
    me.fetch(NAME, top / "copy")
    service.instances.lose_disk("a")
    restore(top / "saved", top / "a", one_node=True, cluster="second")
    shutil.rmtree(top / "user")
    service.instances.common = {"secure": True, "trust": "cluster"}
    service.start()
    with pytest.raises(Occupied, match=KEEPS):
        service.peer().fetch(NAME, top / "copy", update=True)


@pytest.mark.parametrize(
    ("reference", "folder", "options"),
    [
        (NAME, True, {}),
        (STABLE, False, {}),
        (NAME, True, {"meta": {"p2p_live": "true"}}),
        (STABLE, True, {"load": str}),
    ],
    ids=["folder", "file", "live", "load"],
)
def test_subscribers_keep_a_lost_version_until_the_next_one(
    service, caplog, reference, folder, options
):
    published = {"folder": folder, "meta": options.get("meta")}
    follows = {"load": options["load"]} if "load" in options else {}
    copy = service.top / "copy"
    service.publish("one", **published)
    service.fall_behind()
    service.publish("lost", **published)
    with subscriber(service.peer(), reference, copy, **follows) as texts:
        wait_until(lambda: texts == ["lost"], "the subscriber has the second version")
        service.recover()
        wait_until(lambda: KEEPS in caplog.text, "the running subscriber warns")
        assert (texts, text_at(copy)) == (["lost"], "lost")
    caplog.clear()
    with subscriber(service.peer(), reference, copy, **follows) as texts:
        wait_until(lambda: texts, "the restarted subscriber begins with its version")
        assert KEEPS in caplog.text and text_at(copy) == "lost"
        service.publish("next", **published)
        wait_until(lambda: len(texts) > 1, "the next version arrives")
        assert texts == ["lost", "next"]
    assert text_at(copy) == "next"


def test_a_new_program_loads_the_restored_version_and_keeps_a_newer_destination(service, caplog):
    lose_second_version(service, STABLE, copy := service.top / "copy")
    with subscriber(service.peer(), STABLE, copy, load=str) as texts:
        wait_until(lambda: texts == ["one"], "the program has a version")
        assert KEEPS in caplog.text and text_at(copy) == "lost"


@contextmanager
def agent_of(service):
    with socket_directory() as place:
        client = service.peer().client
        with running_agent(service.top / "store", client, place / "agent.sock") as agent:
            yield agent


def test_a_placed_path_keeps_a_lost_version_until_the_tag_moves(service, caplog):
    service.publish("one")
    service.client.place(STABLE)
    service.back_up()
    service.publish("lost")
    with agent_of(service) as agent:
        path = agent.agent.paths.directory / STABLE
        wait_until(lambda: text_at(path) == "lost", "the host has the second version")
    service.restore()
    with agent_of(service) as agent:
        wait_until(lambda: KEEPS in caplog.text, "the agent warns")
        job = service.peer(agent=str(agent.socket))
        assert text_at(job.fetch(STABLE, service.top / "new").path) == "one"
        with subscriber(job, STABLE, load=str) as texts:
            wait_until(lambda: texts, "a server on that host has a version")
            assert (texts, text_at(path)) == (["lost"], "lost")
            service.client.untag(STABLE)
            service.client.tag(f"{NAME}@v1", "stable")
            wait_until(lambda: text_at(path) == "one" == texts[-1], "the host follows the tag")


def test_a_stored_restored_version_replaces_no_newer_copy_without_trackers(service, caplog):
    lose_second_version(service, STABLE, copy := service.top / "copy")
    with agent_of(service) as agent:
        job = service.peer(agent=str(agent.socket))
        job.fetch(STABLE, service.top / "new")
        with pytest.raises(Occupied, match=KEEPS):
            job.fetch(STABLE, copy, update=True, offline=True)
        assert [*job.follow(STABLE, copy, offline=True)] == []
    assert KEEPS in caplog.text and text_at(copy) == "lost"
