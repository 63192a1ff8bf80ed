"""The jobs of a data set behave as if they ran in turn: a short search, and stories under its
oracle."""

from contextlib import ExitStack

import pytest
from further_cases import extended

from peer.fleet.pushing import NotPushed, NotRolledOut
from peer.fleet.pushing.request import NOTHING
from tests.sim.fleet.losses.data_sets import DataSetJobs, DataSetWorld
from tests.sim.fleet.losses.seeded import search
from tests.sim.fleet.losses.serial import NotSerial, Work
from tests.sim.fleet.losses.world import BROKEN
from tracker_raft.errors import Conflict, OutcomeUnknown
from tracker_raft.fleet.machine import jobs, pushes
from tracker_raft.protocol.retention import Tag
from tracker_raft.versions import NEWEST, SERVED

each_version = pytest.mark.parametrize("world", [SERVED, NEWEST], indirect=True)
pytestmark = pytest.mark.full


@pytest.mark.parametrize("number", [1, 2, *extended(*range(3, 7))])
def test_no_interleaving_of_jobs_loses_or_doubles_a_file(number):
    search(DataSetJobs, number, examples=4, steps=10)


@pytest.fixture
def world(request, tmp_path):
    """The tag ``latest`` has v1, with the files ``p1/a`` and ``p2/a``."""
    with ExitStack() as ends:
        world = ends.enter_context(DataSetWorld(tmp_path, getattr(request, "param", NEWEST)))
        done(world, "p1/a=1 p2/a=1", base=None)
        yield world


def files(text):
    return {path: data.encode() for path, _, data in (one.partition("=") for one in text.split())}


def job(world, text, base="latest", tags="latest", remove="", **options):
    work = Work(files(text), (*remove.split(),), base, (*tags.split(),))
    return world.begin(work, **options)


def done(*arguments, **options):
    ended = job(*arguments, **options)
    assert ended.error is None and ended.pushed
    return ended.pushed


def refusal(ended):
    assert isinstance(ended.error, Conflict)
    return str(ended.error)


def again(world, first, **options):
    number = world.jobs.index(first)
    retry_of = None if options.get("anew") else number
    return world.begin(world.serial.works[number], retry_of, **options)


# -- several tags ---------------------------------------------------------------------------------


@each_version
@pytest.mark.parametrize("tags", ["run latest", "latest run"])
def test_a_pinned_base_merges_into_the_tag_that_has_gone_on(world, tags):
    done(world, "p3/a=3", base=1)
    done(world, "p4/a=4", base=1, tags=tags)
    assert world.files_of("latest") == files("p1/a=1 p2/a=1 p3/a=3 p4/a=4")


@each_version
@pytest.mark.parametrize(("own", "remove"), [("p3/a=3", ""), ("", "p2")])
@pytest.mark.parametrize("base", ["latest", 1])
def test_a_tag_with_work_of_its_own_is_not_replaced(world, base, own, remove):
    done(world, own, tags="side", remove=remove)
    done(world, "p4/a=4")
    said = refusal(job(world, "p5/a=5", base=base, tags="latest side"))
    assert "d@side is at v2" in said and "--replace" in said
    world.start(files("p5/a=5"), "d", base="d@latest", tag="side", expect=2)
    assert world.operator.lookup("d@side").version > 3


def test_a_tag_that_is_only_behind_advances_also_past_dropped_versions(world):
    world.operator.tag("d", "daily", 1)
    done(world, "p3/a=3", remove="p1", keep=1)
    done(world, "p9/a=9", base=None)
    done(world, "p4/a=4")
    done(world, "p5/a=5", tags="latest daily")
    assert world.files_of("daily") == files("p4/a=4 p5/a=5 p9/a=9")


@each_version
def test_each_tag_is_guarded_until_the_commit(world):
    done(world, "p3/a=3", tags="side")
    done(world, "", tags="latest stable")
    slow = job(world, "p4/a=4", tags="latest stable", stands_at="stage")
    world.operator.tag("d", "stable", 2)
    slow.go_on()
    assert "d@stable" in refusal(slow)


@each_version
def test_a_new_first_tag_leaves_the_existing_tag_guarded(world):
    done(world, "p3/a=poison")
    slow = job(world, "p4/a=4", tags="run latest", stands_at="commit_stage")
    world.operator.tag("d", "latest", 1)
    slow.go_on()
    assert world.files_of("latest") == files("p1/a=1 p2/a=1 p4/a=4")


def test_the_oracle_notices_a_commit_without_guards(world, monkeypatch):
    monkeypatch.setattr(pushes, "_require_unmoved", lambda *_: None)
    with pytest.raises(NotSerial, match="lost the work"):
        test_each_tag_is_guarded_until_the_commit(world)


def test_a_base_of_another_name_may_change_files_but_drops_none(world):
    def derive(text):
        return world.start(files(text), "e", base="d@latest", tag="t")

    assert derive("own=1").pushed
    done(world, "p1/a=2")
    assert derive("own=2").pushed
    assert "'own'" in refusal(derive("other=3"))


def test_a_base_of_another_name_makes_no_version_of_this_name_an_ancestor(world):
    assert world.start(files("own=1"), "e", tag="side").pushed.version == 1
    assert world.start(files("p3/a=3"), "e", base="d@v1", tag="t").pushed
    assert "e@side" in refusal(world.start(files("p4/a=4"), "e", base="e@t", tag=["t", "side"]))


@each_version
def test_a_job_needs_no_tag_on_a_pinned_base(world):
    assert world.start(files("p3/a=3"), "d", base="d@v1").pushed
    assert newest(world) == files("p1/a=1 p2/a=1 p3/a=3")


def test_a_tag_that_is_rolled_back_during_the_job_is_no_longer_merely_behind(world):
    world.operator.tag("d", "stable", 1)
    done(world, "p3/a=poison")
    slow = job(world, "p4/a=4", tags="latest stable", stands_at="commit_stage")
    for version in (2, 1):
        world.operator.tag("d", "stable", version)
    slow.go_on()
    assert "d@stable" in refusal(slow)


def newest(world):
    return world.contents[world.operator.lookup("d").content].files


def test_a_job_on_the_bare_name_becomes_its_newest_version(world):
    slow = world.start(files("p3/a=3"), "d", base="d", stands_at="commit_stage")
    world.start(files("p1/a=1 p2/a=1"), "d", meta={"same": "files"})
    slow.go_on()
    assert "p3/a" in newest(world)
    assert world.start(NOTHING, "d", base="d", tag="latest", remove="p3").pushed
    assert "p3/a" not in newest(world)


def test_a_job_whose_expectation_fails_at_the_commit_ends(world):
    terms = {"base": "d@v1", "tag": "latest", "expect": 1}
    assert world.start(files("p3/a=3"), "d", meta={"run": 1}, **terms).pushed
    assert "expected v1" in refusal(world.start(files("p3/a=3"), "d", meta={"run": 2}, **terms))


@each_version
@pytest.mark.parametrize("own", ["p3/a=3", "p4/a=4"], ids=["existing-result", "new-result"])
def test_a_job_with_a_wrong_expectation_moves_no_tag(world, own):
    done(world, "p3/a=3")
    world.operator.tag("d", "stable", 1)
    terms = {"base": "d@latest", "tag": "stable"}
    assert "expected v2" in refusal(world.start(files(own), "d", expect=2, **terms))
    assert world.operator.lookup("d@stable").version == 1
    pushed = world.start(files(own), "d", expect=1, **terms).pushed
    assert world.operator.lookup("d@stable").version == pushed.version


# -- paths ----------------------------------------------------------------------------------------


@each_version
@pytest.mark.parametrize(
    ("own", "remove", "theirs", "path"),
    [("p1/a=1 p1/b=2", "", "", "p1/a"), ("p1/run1=1", "p1", "p1/run2=2", "p1/run2")],
    ids=["unchanged-file", "two-overwrites"],
)
def test_a_job_conflicts_on_every_path_that_it_names(world, own, remove, theirs, path):
    slow = job(world, own, remove=remove, stands_at="commit_stage")
    done(world, theirs, remove="p1")
    slow.go_on()
    assert repr(path) in refusal(slow)
    assert world.files_of("latest") == files(f"p2/a=1 {theirs}")


@each_version
def test_jobs_with_one_pattern_and_one_marker_all_succeed(world):
    waiting = [job(world, f"q{n}=1 ok=", remove="p1", stands_at="commit_stage") for n in range(3)]
    for one in waiting:
        one.go_on()
    assert world.files_of("latest") == files("p2/a=1 ok= q0=1 q1=1 q2=1")


def test_a_job_waits_while_too_many_pushes_run(world, monkeypatch):
    monkeypatch.setattr(pushes, "RUNNING_PER_NAME_MAX", 1)
    job(world, "p3/a=3", stands_at="commit_stage").kill()
    done(world, "p4/a=4")


# -- rollbacks, retries and overlaps --------------------------------------------------------------


@each_version
@pytest.mark.parametrize("base", ["latest", 1])
def test_a_rollback_during_a_job_stands(world, base):
    done(world, "p3/a=poison")
    slow = job(world, "p4/a=4", base=base, stands_at="commit_stage")
    world.operator.tag("d", "latest", 1)
    slow.go_on()
    assert world.files_of("latest") == files("p1/a=1 p2/a=1 p4/a=4")


@each_version
def test_a_base_that_was_rolled_back_does_not_return(world):
    done(world, "p3/a=poison")
    world.operator.tag("d", "latest", 1)
    assert "'p3/a'" in refusal(job(world, "p4/a=4", base=2))


@pytest.mark.parametrize("step", ["stage", "commit_stage", "end_stage"])
@pytest.mark.parametrize("keep", [None, 1])
def test_a_retry_spares_a_correction_until_it_is_pushed_anew(world, step, keep):
    (first := job(world, "p3/a=draft", stands_at=step)).kill()
    done(world, "p3/a=corrected", keep=keep)
    world.run(40)
    for _ in range(2):
        assert "--anew" in refusal(again(world, first))
    assert again(world, first, anew=True).pushed
    assert world.files_of("latest")["p3/a"] == b"draft"


@pytest.mark.parametrize("step", ["commit_stage", "end_stage"])
def test_a_retry_merges_with_other_paths(world, step):
    (first := job(world, "p3/a=3", remove="p1", stands_at=step)).kill()
    done(world, "p4/a=4")
    assert again(world, first).pushed
    assert world.files_of("latest") == files("p2/a=1 p3/a=3 p4/a=4")


@pytest.mark.parametrize(("remove", "succeeds"), [("p1", False), ("p2", True)])
def test_a_retry_knows_its_paths_after_retention_has_dropped_their_version(world, remove, succeeds):
    (first := job(world, "p1/a=new", stands_at="commit_stage")).kill()
    done(world, "", remove=remove, keep=1)
    assert world.run(60, lambda: len(world.operator.versions("d")) == 1)
    assert (again(world, first).error is None) == succeeds == ("p1/a" in world.files_of("latest"))


def test_a_job_that_only_removes_counts_as_a_retry_only_for_hours(world, monkeypatch):
    monkeypatch.setattr(jobs, "RECURRING_MS", 20_000)
    slow = job(world, "", remove="p1", stands_at="commit_stage")
    done(world, "p1/b=2")
    slow.go_on()
    assert refusal(slow) and refusal(again(world, slow))
    world.run(20)
    done(world, "", remove="p1")


def test_the_retry_of_a_published_job_may_have_a_tag_of_its_own(world):
    job(world, "p3/a=3", tags="latest try1", stands_at="end_stage").kill()
    assert done(world, "p3/a=3", tags="latest try2").version == 2


def test_a_retry_does_not_repeat_a_job_that_was_rolled_back(world):
    (first := job(world, "p3/a=poison", stands_at="end_stage")).kill()
    world.operator.tag("d", "latest", 1)
    assert "was published" in refusal(again(world, first))


def test_a_lost_reply_applies_a_job_once(world):
    slow = job(world, "p3/a=3", stands_at="commit_stage")
    slow.client.fails = lambda one: "unanswered" if one.op == "commit_stage" else None
    slow.stands_at = None
    assert world.run(5, lambda: "p3/a" in world.files_of("latest"))
    slow.stands_at, slow.client.fails = "commit_stage", lambda _: None
    done(world, "", remove="p3")
    slow.go_on()
    assert isinstance(slow.error, OutcomeUnknown) and "p3/a" not in world.files_of("latest")


def test_a_finished_job_may_run_again(world):
    for text in ("p3/a=3", "p3/a=4", "p3/a=3"):
        done(world, text)
    assert done(world, "p3/a=3").version == 4


def test_a_job_that_runs_again_with_its_own_tag_moves_no_tag_back(world):
    for text, tags in (("p3/a=3", "latest run"), ("p3/a=4", "latest"), ("p3/a=3", "latest run")):
        pushed = done(world, text, tags=tags)
    assert pushed.version == 4


def test_a_repeat_moves_all_its_tags_in_one_entry_and_makes_no_version(world):
    done(world, "p3/a=3", tags="side")
    assert done(world, "p1/a=1", tags="one latest two").version == 1
    assert Tag.op not in world.jobs[-1].client.calls


@pytest.mark.parametrize("is_later", [False, True])
def test_a_plain_push_replaces_only_the_jobs_that_began_before_it(world, is_later):
    if is_later:
        first = job(world, "p3/a=3", stands_at="begin_job")
        world.run(1)
    plain = job(world, "new=1", base=None, stands_at="commit_stage")
    first.go_on() if is_later else done(world, "p3/a=3")
    plain.go_on()
    assert (world.files_of("latest") == files("new=1")) == is_later == (plain.error is None)


@pytest.mark.parametrize("path", [{}, NOTHING])
def test_a_job_removes_the_last_file_only_on_purpose(world, path):
    terms = {"base": "d@latest", "tag": "latest", "remove": "*"}
    error = world.start(path, "d", **terms).error
    assert isinstance(error, NotPushed) and "the push leaves no files" in str(error)
    assert world.start(path, "d", allow_empty=True, **terms).pushed


@pytest.mark.parametrize("tag", ["latest", ()])
def test_an_empty_volume_removes_files_only_on_purpose(world, tag):
    terms = {"base": "d@latest", "tag": tag, "remove": "p1"}
    error = world.start({}, "d", **terms).error
    assert isinstance(error, NotPushed) and "--allow-empty" in str(error)
    assert world.files_of("latest") == files("p1/a=1 p2/a=1")
    assert world.start({}, "d", allow_empty=True, **terms).pushed


@pytest.mark.parametrize(("path", "remove"), [(NOTHING, "p1"), ({}, "tmp"), ({}, ())])
def test_a_job_without_a_directory_or_without_a_loss_needs_no_option(world, path, remove):
    assert world.start(path, "d", base="d@latest", tag="latest", remove=remove).pushed


# -- placed data sets -----------------------------------------------------------------------------


@pytest.fixture
def placed(world):
    world.operator.place("d@latest", at_once=1)
    assert world.run(20, lambda: world.operator.rollout("d@latest").last_good == 1)
    return world


@pytest.mark.parametrize(("path", "remove"), [({}, "p1"), ({}, "*"), (NOTHING, "*")])
def test_an_empty_volume_removes_placed_files_only_on_purpose(placed, path, remove):
    terms = {"base": "d@latest", "tag": "latest", "remove": remove}
    error = placed.start(path, "d", **terms).error
    assert isinstance(error, NotPushed) and "--allow-empty" in str(error)
    assert placed.start(path, "d", allow_empty=True, **terms).pushed


@pytest.mark.parametrize("base", ["latest", None])
def test_a_push_that_is_killed_while_it_waits_is_retried_as_unfinished(placed, base):
    placed.is_loading = True
    first = job(placed, "p3/a=draft", base=base, wait=True, stands_at="end_stage")
    first.stands_at = None
    placed.run(2)
    first.kill()
    done(placed, "p3/a=corrected")
    assert "--anew" in refusal(again(placed, first))
    placed.is_loading = False
    done(placed, "p3/a=other")
    done(placed, "p3/a=corrected")


def release_broken(world, base):
    broken = job(
        world, f"{BROKEN}=3", base=base, wait=True, undo_on_failure=True, stands_at="end_stage"
    )
    world.is_loading = False
    broken.go_on()
    assert isinstance(broken.error, NotRolledOut)
    return broken.error


@pytest.mark.parametrize("base", ["latest", None])
def test_an_undo_keeps_the_job_that_hosts_were_still_loading(placed, base):
    placed.is_loading = True
    done(placed, "p3/a=3")
    error = release_broken(placed, base)
    assert error.is_restored and "the version before, v2" in str(error)
    assert placed.files_of("latest") == files("p1/a=1 p2/a=1 p3/a=3")


@pytest.mark.parametrize(
    ("base", "left", "said"), [("latest", 3, "work of other pushes"), (None, 1, "given up too")]
)
def test_only_a_plain_push_gives_up_a_failed_version_before_it(placed, base, left, said):
    done(placed, f"{BROKEN}=2")
    assert placed.run(20, lambda: placed.operator.rollout("d@latest").halted)
    assert said in str(release_broken(placed, base))
    assert placed.serial.tags["latest"] == left
