"""A push conflicts only with another's change: a short search of nights, and stories."""

import re
from copy import replace

import pytest
from further_cases import extended

from peer.fleet.pushing import NotPushed, NotRolledOut, PushRequest, ownership, run
from peer.fleet.pushing.request import NOTHING
from tests.sim.fleet.losses.due import Blocked
from tests.sim.fleet.losses.nightly_jobs import UNDOES, NightlyWorld, run_nights
from tracker_raft.errors import BadRequest, Conflict, Unsupported
from tracker_raft.fleet.machine.rollouts import releases
from tracker_raft.versions import NEWEST, SERVED

pytestmark = pytest.mark.full
each_version = pytest.mark.parametrize("world", [SERVED, NEWEST], indirect=True)


@pytest.mark.parametrize(("seed", "nights"), [(3, 14), (5, 14), *extended((2, 60))])
@pytest.mark.seconds(15)
def test_the_next_good_run_needs_no_operator(seed, nights):
    run_nights(seed, nights)


def test_the_search_notices_the_refusals_of_older_trackers():
    with pytest.raises(Blocked, match="--anew"):
        run_nights(17, 5, cluster_version=9)


@pytest.fixture
def world(request, tmp_path):
    """The tags ``latest`` and ``old`` have v1, with the file ``a``."""
    with NightlyWorld(tmp_path, getattr(request, "param", NEWEST)) as world:
        done(world, "a", None, "latest old")
        yield world


def files(text):
    return {one.partition("=")[0]: one.encode() for one in text.split()}


def push(world, text, base="d@latest", tags="latest", name="d", **options):
    world.run(1)
    return world.start(files(text) or NOTHING, name, base=base, tag=tags.split(), **options)


def done(*arguments, **options):
    ended = push(*arguments, **options)
    assert ended.error is None
    return ended.pushed


def refusal(*arguments, **options):
    error = push(*arguments, **options).error
    assert isinstance(error, Conflict)
    return str(error)


def undone(*arguments, **options):
    assert isinstance(push(*arguments, **UNDOES, **options).error, NotRolledOut)


def place(world, reference="d@latest"):
    world.operator.place(reference, at_once=1)
    assert world.run(20, lambda: world.operator.rollout(reference).last_good)


def tags_of(world):
    return dict(world.operator.lookup("d").tags)


# -- unchanged runs -------------------------------------------------------------------------------


@each_version
@pytest.mark.parametrize("step", ["stage", "commit_stage"])
def test_a_job_that_changes_nothing_overtakes_nobody(world, step):
    slow = push(world, "new", None, stands_at=step)
    done(world, "", remove="tmp")
    slow.go_on()
    assert world.files_at("d@latest") == files("new")


@pytest.mark.parametrize("step", ["stage", "commit_stage"])
@pytest.mark.parametrize(
    ("base", "tags", "wins"),
    [(None, "old", False), (None, "latest", True), (None, "", True), ("d", "latest run", False)],
)
def test_an_unchanged_push_wins_only_what_it_names(world, step, base, tags, wins):
    slow = push(world, "new", None, stands_at=step)
    done(world, "a", base, tags)
    slow.go_on()
    assert world.files_at("d@latest") == files("a" if wins else "new")


# -- repeats --------------------------------------------------------------------------------------


def release_late(world):
    place(world)
    world.is_loading = True
    assert isinstance(push(world, "b", None, wait=True).error, NotRolledOut)
    world.is_loading = False
    assert world.run(20, lambda: world.operator.rollout("d@latest").last_good == 2)


@pytest.mark.parametrize("later", ["c", "cdefghij"], ids=["remembered", "forgotten"])
def test_a_push_is_finished_once_its_rollout_completes(world, later, monkeypatch):
    monkeypatch.setattr(releases, "RELEASES_KEPT", 6)
    release_late(world)
    for text in later:
        done(world, text, None, wait=True)
    done(world, "b", None)


@each_version
@pytest.mark.parametrize("keep", [None, 1])
def test_the_late_retry_of_a_push_drops_no_work_of_later_jobs(world, keep):
    release_late(world)
    for text in "cde":
        done(world, text, wait=True, keep=keep)
    assert "--anew" in refusal(world, "b", None)


def test_a_push_that_was_rolled_back_stays_unfinished(world):
    release_late(world)
    world.operator.undo_rollout("d@latest")
    assert "--anew" in refusal(world, "b", None)
    done(world, "fix", None)
    assert "--anew" in refusal(world, "b", None)
    done(world, "b", None, anew=True)


@each_version
@pytest.mark.parametrize("other", ["c", "a=corrected"])
def test_a_repeat_ignores_its_own_undo_but_no_correction(world, other):
    place(world)
    done(world, "a=2", wait=True)
    world.is_sick = True
    undone(world, "a=3", tags="latest old")
    world.is_sick = False
    done(world, other)
    assert (push(world, "a=3", tags="latest old").error is None) == (other == "c")


# -- undos ----------------------------------------------------------------------------------------


@each_version
def test_the_undo_of_a_job_returns_its_tags_and_removes_new_ones(world):
    place(world)
    undone(world, "broken", tags="run latest old")
    assert tags_of(world) == {"latest": 1, "old": 1}
    assert not done(world, "b", tags="run latest old").warning


def test_a_lost_reply_to_the_commit_leaves_the_undo_whole(world):
    place(world)
    job = push(world, "broken", tags="run latest old", stands_at="commit_stage", **UNDOES)
    losses = ["unanswered"]
    job.client.fails = lambda one: losses.pop() if losses and one.op == "commit_stage" else None
    job.go_on()
    assert tags_of(world) == {"latest": 1, "old": 1}


def test_an_undo_leaves_a_tag_that_another_job_has_moved(world):
    place(world)
    job = push(world, "broken", tags="latest old", stands_at="end_stage", **UNDOES)
    done(world, "b", "d@old", "old")
    job.go_on()
    assert tags_of(world) == {"latest": 1, "old": 3} and "d@old was not moved" in str(job.error)
    assert "d@old" in refusal(world, "c", tags="latest old")


def test_an_undo_removes_a_placed_tag_that_the_job_has_created(world):
    world.operator.place("d@new", at_once=1, ahead=True)
    undone(world, "broken", tags="latest new")
    assert tags_of(world) == {"latest": 1, "old": 1}
    done(world, "b", tags="latest new", **UNDOES)


@pytest.mark.parametrize("placed", ["d@latest", "d@old", "d"])
@pytest.mark.parametrize("base", ["d@latest", "d"])
def test_a_tag_that_was_behind_returns_and_advances_again(world, placed, base):
    place(world, placed)
    done(world, "b index=2")
    world.run(10)
    for night in "34":
        undone(world, f"broken index={night}", base, "latest old")
        assert tags_of(world) == {"latest": 2, "old": 1}
    done(world, "index=5", base, "latest old", **UNDOES)
    assert world.files_at("d@old") == files("a b index=5")


@pytest.mark.parametrize("base", ["d@latest", "d@old"])
def test_a_killed_undo_blocks_no_job(world, base):
    place(world)
    push(world, "broken", base, "latest run old", stands_at="untag", **UNDOES).kill()
    assert "has undone" in done(world, "b", base, "latest run old").warning
    assert world.files_at("d@old") == files("a b")


def test_an_undone_version_that_is_tagged_again_is_protected(world):
    place(world)
    undone(world, "broken")
    world.operator.tag("d", "old", 2)
    said = refusal(world, "b", tags="latest old")
    assert "'broken'" in said and "lose what only it has" in said


def test_the_undo_of_a_promotion_withdraws_no_work_of_others(world):
    place(world, "d@old")
    done(world, "b broken")
    undone(world, "a", tags="old")
    done(world, "", tags="latest old", remove="broken")
    assert world.files_at("d@old") == files("a b")


@pytest.mark.parametrize("step", ["stage", "commit_stage"])
@pytest.mark.parametrize("other", ["", "b"])
def test_a_job_that_has_undone_itself_overtakes_nobody(world, step, other):
    place(world)
    slow = push(world, "new", None, stands_at=step)
    if other:
        done(world, other, wait=True)
    undone(world, "broken")
    slow.go_on()
    assert world.files_at("d@latest") == files("a b" if other else "new")
    assert other or world.files_at("d") == files("new")


@pytest.mark.parametrize("base", ["d@latest", "d@old", "d"])
@pytest.mark.parametrize("nights", [1, 2])
def test_a_tag_that_an_undone_rebuild_leaves_blocks_no_job(world, base, nights):
    place(world)
    done(world, "c", wait=True)
    for night in range(nights):
        undone(world, f"broken={night}", None, "latest old")
    assert tags_of(world) == {"latest": 2, "old": 2 + nights}
    if nights == 2 and base != "d@latest":  # it builds on two changes, and so takes out neither
        error = push(world, "b", base, "latest old", **UNDOES).error
        assert error.is_restored and "push a correction of v4" in str(error)
        done(world, "a b c", base, "latest old", remove="broken", **UNDOES)
    done(world, "b", base, "latest old", **UNDOES)
    assert world.files_at("d@old") == files("a b c")


@pytest.mark.parametrize("keep", [None, 1])
@pytest.mark.parametrize("later", ["", "later"])
def test_an_undone_rebuild_costs_no_files_of_jobs_on_an_unplaced_tag(world, later, keep):
    place(world, "d@old")
    done(world, "hourly")
    undone(world, "a hourly broken", None, "latest old", keep=keep)
    done(world, later, remove="tmp")
    assert push(world, "b", tags="latest old", **UNDOES).error.is_restored
    assert world.files_at("d@latest") == files(f"a hourly broken {later}")
    done(world, "b", tags="latest old", remove="broken", **UNDOES)
    assert world.files_at("d@old") == files(f"a hourly b {later}")


def test_an_undone_rebuild_costs_no_files_of_untagged_jobs(world):
    place(world)
    done(world, "hourly", "d", "")
    undone(world, "a hourly broken", None)
    assert "v3 has failed, and was undone" in refusal(world, "b", "d", **UNDOES)
    done(world, "b", **UNDOES)


@pytest.mark.parametrize(("tags", "flags"), [("latest", {"replace": True}), ("latest old", UNDOES)])
def test_the_correction_of_an_undone_model_never_gets_the_older_weights(world, tags, flags):
    place(world)
    for night in "23":
        undone(world, f"a={night} broken", None, tags)
        done(world, "config", "d", tags, remove="broken", **flags)
        assert world.files_at("d@latest") == files(f"a={night} config")
        world.run(10)


def test_an_unchanged_job_follows_the_undo_of_a_placed_bare_name(world):
    place(world, "d")
    undone(world, "broken")
    assert [one.name for one in done(world, "a", **UNDOES).rollouts] == ["d"]


def test_the_cure_for_a_tag_that_an_operator_has_rolled_back_works(world):
    place(world, "d@old")
    abandoned(world, "broken", tags="latest old")
    world.operator.undo_rollout("d@old")
    assert "rolled back, 'p2p-cluster tag d@v1 latest'" in refusal(world, "b", tags="latest old")
    world.operator.tag("d", "latest", 1)
    done(world, "b", tags="latest old", **UNDOES)


# -- the undos that later jobs finish -------------------------------------------------------------


def abandoned(world, *arguments, **options):
    push(world, *arguments, stands_at="end_stage", **UNDOES, **options).kill()
    world.run(5)


def numbers(world):
    return sorted(one.version for one in world.operator.versions("d"))


def roll_back(world, placed):
    world.operator.undo_rollout(placed)
    world.look()  # the undo of a bare name makes a version, which the servers must know


def stuck(world, text, unproved, *arguments, **options):
    """Run a job that can undo nothing, and check what it says."""
    before = numbers(world)[-1]
    error = push(world, text, *arguments, **UNDOES, **options).error
    assert numbers(world)[-1] == before + 1, "it has guessed"
    assert not error.undone
    assert f"The changes of {unproved} are unproved. Push a correction, or " in error.lines[2]
    assert f"--undo --version {before + 1}'" in error.lines[2]
    assert error.lines[2] in str(error)
    return error


each_placement = pytest.mark.parametrize(
    ("placed", "base", "tags"),
    [
        ("d@latest", "d@latest", "latest"),
        ("d@old", "d@latest", "old latest"),
        ("d", "d", ""),
        ("d", "d@latest", "latest"),
        ("d@latest", "d", "latest"),
    ],
)


@pytest.mark.parametrize("keep", [None, 1])
@each_placement
def test_a_job_finishes_the_undo_of_a_killed_job(world, placed, base, tags, keep):
    place(world, placed)
    done(world, "index=1 mine=1", base, tags, keep=keep, **UNDOES)
    abandoned(world, "broken index=2 mine=2", base, tags, remove="a")
    pushed = done(world, "b mine=2", base, tags, meta={"night": "3"}, keep=keep, **UNDOES)
    assert "push of v3" in pushed.warning and pushed.meta == {"night": "3"}
    assert pushed.version == world.operator.rollout(placed).last_good == 5
    assert world.files_at(placed) == world.files_at(base) == files("a b index=1 mine=2")
    if keep:
        assert {*numbers(world)} - {1} == {2, 5}


@pytest.mark.parametrize("world", [10, NEWEST], indirect=True)
@each_placement
def test_a_failed_trial_goes_back_to_the_good_version(world, placed, base, tags):
    place(world, placed)
    abandoned(world, "broken monday", base, tags)
    error = push(world, "broken=2 b", base, tags, **UNDOES).error
    assert "The changes of v2 and of this push (v3) are out" in str(error)
    assert error.lines[2] == "Correct that and repeat each of these pushes"
    assert error.is_restored and [(o.name, o.restored) for o in error.undone] == [(placed, 1)]
    assert tags_of(world) == {"latest": 1, "old": 1} and world.files_at(placed) == files("a")
    assert numbers(world)[-1] == (5 if placed == "d" else 4)  # a bare name cannot move back
    done(world, "c", base, tags, **UNDOES)
    assert world.files_at(placed) == files("a c")


@pytest.mark.parametrize(("text", "newest"), [("broken=2", 4), ("broken=2 b", 3), ("broken b", 2)])
def test_a_broken_job_undoes_a_killed_job_and_itself(world, text, newest):
    """A trial makes no version if the job writes all paths of the other, or repeats it."""
    place(world)
    abandoned(world, "broken b")
    error = push(world, text, tags="latest run", **UNDOES).error
    assert error.is_restored and [one.name for one in error.undone] == ["d@latest"]
    assert tags_of(world) == {"latest": 1, "old": 1} and numbers(world)[-1] == newest


def test_a_job_finishes_one_undo_after_any_number_of_failed_trials(world):
    place(world)
    for night in "123":
        abandoned(world, f"broken={night} monday")
        undone(world, f"broken=after-{night}")
    abandoned(world, "broken")
    done(world, "b", **UNDOES)
    assert world.files_at("d@latest") == files("a b")


@pytest.mark.parametrize("text", ["b", "broken=2"])
def test_a_tag_that_only_the_killed_job_has_moved_blocks_no_job(world, text):
    place(world)
    abandoned(world, "broken monday", tags="latest old")
    push(world, text, **UNDOES)
    done(world, "b c", tags="latest old", **UNDOES)
    assert world.files_at("d@old") == files("a b c")


def test_a_sick_server_costs_one_trial_and_both_jobs_can_be_repeated(world):
    place(world)
    world.is_sick = True
    abandoned(world, "b")
    for text in "ce":
        undone(world, text)
    assert numbers(world) == [1, 2, 3, 4, 5]
    world.is_sick = False
    for text in "bce":
        done(world, text, **UNDOES)
    assert world.files_at("d@latest") == files("a b c e")


def test_a_job_can_be_repeated_after_it_has_undone_a_killed_job_and_itself(world):
    place(world)
    world.is_sick = True
    abandoned(world, "a=2")
    undone(world, "a=3")
    world.is_sick = False
    done(world, "a=3", **UNDOES)


def test_a_job_finishes_the_undo_of_a_killed_push_without_a_base(world):
    place(world)
    abandoned(world, "all broken", None, keep=1)
    done(world, "b", **UNDOES)
    assert world.files_at("d@latest") == files("a b")


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ((abandoned, "broken"), (abandoned, "b")),
        ((abandoned, "b"), (abandoned, "broken")),
        ((abandoned, "broken"), (done, "b")),
        ((done, "b"), (abandoned, "broken")),
        ((abandoned, "broken"), (abandoned, "a b broken=2", None)),
        ((done, "a b", None), (abandoned, "broken")),
    ],
)
@pytest.mark.parametrize("cure", ["correction", "undo"])
def test_no_job_guesses_between_two_changes(world, first, second, cure):
    place(world)
    world.is_sick = True
    for fate, *arguments in (first, second):
        fate(world, *arguments)
        world.run(5)
    world.is_sick = False
    stuck(world, "c", "v2, v3, v4")
    assert world.files_at("d@latest").keys() == {"a", "b", "c", "broken"}
    if cure == "undo":
        world.operator.undo_rollout("d@latest", version=4)
    else:
        done(world, "", remove="broken", **UNDOES)
    done(world, "e", **UNDOES)
    assert world.files_at("d@latest") == files("a e" if cure == "undo" else "a b c e")


@each_placement
def test_the_advised_rollback_lets_all_pushes_succeed_again(world, placed, base, tags):
    place(world, placed)
    abandoned(world, "broken", base, tags)
    abandoned(world, "b", base, tags)
    advice = stuck(world, "c", "v2, v3, v4", base, tags).lines[2]
    roll_back(world, placed)
    for tag in re.findall(r"'p2p-cluster tag d@v1 (\w+) --expect 4'", advice):
        world.operator.tag("d", tag, 1, expected=4)
    done(world, "e", *re.findall(r"--base (\S+)", advice) or [base], tags, **UNDOES)
    done(world, "f", base, tags, **UNDOES)
    done(world, "b", base, tags, anew=True, **UNDOES)
    assert world.files_at(placed) == files("a b e f")


def test_the_unproved_changes_include_those_of_another_tag(world):
    place(world, "d@old")
    done(world, "broken")
    abandoned(world, "b", tags="latest old")
    stuck(world, "c", "v2, v3, v4", tags="latest old")


def test_the_releases_show_the_unproved_changes_if_the_trackers_send_no_line(world, monkeypatch):
    monkeypatch.setattr(ownership, "unproved", without_line(ownership.unproved))
    place(world)
    undone(world, "broken")
    abandoned(world, "broken=2")
    abandoned(world, "b")
    stuck(world, "c", "v3, v4, v5")


def without_line(unproved):
    return lambda found, releases, line, kept: unproved(found, releases, (), kept)


def test_a_trial_that_runs_out_of_time_stays_and_blames_nothing(world):
    place(world)
    abandoned(world, "broken")
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    job.go_on("withdraw")
    world.is_loading = True
    job.go_on()
    assert "v4 takes those changes out" in str(job.error) and "unproved" not in str(job.error)
    world.is_loading = False
    assert done(world, "b", **UNDOES).version == 4


def test_a_killed_trial_is_the_one_other_change_of_the_next_job(world):
    place(world)
    abandoned(world, "broken monday")
    job = push(world, "broken=2", stands_at="end_stage", **UNDOES)
    job.go_on("withdraw")
    job.kill()
    world.run(40)
    assert "push of v4" in done(world, "c", **UNDOES).warning
    assert world.files_at("d@latest") == files("a c")


def test_a_job_finishes_an_undo_after_the_placed_bare_name_has_gone_back(world):
    place(world, "d")
    undone(world, "broken")
    abandoned(world, "broken=2")
    done(world, "b", **UNDOES)
    assert world.files_at("d") == files("a b")


def test_a_failed_trial_takes_each_placed_tag_to_its_own_earlier_release(world):
    place(world)
    place(world, "d@old")
    done(world, "b", **UNDOES)
    abandoned(world, "broken monday", tags="latest old")
    assert push(world, "broken=2", tags="latest old", **UNDOES).error.is_restored
    assert tags_of(world) == {"latest": 2, "old": 1}
    done(world, "c", tags="latest old", **UNDOES)
    assert world.files_at("d@old") == files("a b c")


def test_a_trial_ignores_the_files_that_have_appeared_during_the_wait(world):
    place(world)
    abandoned(world, "broken")
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    (job.request.path / "tomorrow").write_bytes(b"half")
    job.go_on()
    assert job.error is None and world.files_at("d@latest") == files("a b")


def test_a_dropped_version_counts_as_a_change(world):
    place(world)
    abandoned(world, "broken", keep=1)
    for text in "bce":
        done(world, text)
        world.run(5)
    assert 3 not in numbers(world)
    stuck(world, "f", "v2, v3, v4, v5, v6")


@pytest.mark.parametrize(("world", "kept"), [(10, 7), (NEWEST, 4)], indirect=["world"])
def test_retention_spares_only_the_versions_that_a_repair_can_use(world, kept):
    place(world)
    for night in range(6):
        abandoned(world, f"broken={night}", keep=1)
    assert len(numbers(world)) == kept


@pytest.mark.parametrize("keep", [None, 1])
@pytest.mark.parametrize("step", ["tag", "untag"])
def test_an_undo_of_both_changes_that_is_killed_blocks_no_job(world, keep, step):
    place(world, "d@old")
    abandoned(world, "broken monday", tags="latest old", keep=keep)
    job = push(world, "broken=2", tags="run latest old", stands_at=step, **UNDOES)
    assert job.is_standing
    job.kill()
    world.run(40)
    done(world, "c", tags="latest old", **UNDOES)
    assert world.files_at("d@old") == world.files_at("d@latest") == files("a c")


@pytest.mark.parametrize("keep", [None, 1])
def test_a_job_undoes_only_itself_if_an_undo_has_reached_only_the_placed_tag(world, keep):
    place(world, "d@old")
    job = push(world, "broken", tags="latest old", keep=keep, stands_at="end_stage", **UNDOES)
    done(world, "b")
    job.go_on()
    assert tags_of(world) == {"latest": 3, "old": 1}
    done(world, "c")
    assert "d@old" in refusal(world, "unwatched", tags="latest old")
    error = push(world, "e", tags="latest old", **UNDOES).error
    assert tags_of(world) == {"latest": 4, "old": 1} and "a correction of v4" in str(error)
    done(world, "e", tags="latest old", remove="broken", **UNDOES)
    assert world.files_at("d@old") == world.files_at("d@latest") == files("a b c e")


def test_a_job_whose_files_have_changed_makes_no_trial(world):
    place(world)
    abandoned(world, "broken")
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    (job.request.path / "b").write_bytes(b"another")
    job.go_on()
    assert "Nothing was taken out" in str(job.error) and "has changed" in str(job.error)
    assert world.files_at("d@latest") == files("a broken b")
    done(world, "b", **UNDOES)
    assert world.files_at("d@latest") == files("a b")


@pytest.mark.parametrize("step", ["release", "trial"])
def test_a_failed_trial_stays_if_another_job_has_asked_for_its_files_too(world, step):
    place(world)
    world.is_sick = True
    abandoned(world, "b")
    job = push(world, "c", stands_at="end_stage", **UNDOES)
    if step == "trial":
        job.go_on("withdraw")
    done(world, "c")
    job.go_on()
    assert "another push needs its change" in str(job.error)
    assert world.files_at("d@latest") == files("a c")


def test_no_job_takes_out_what_another_has_asked_for_during_the_repair(world):
    place(world)
    abandoned(world, "b broken")
    job = push(world, "c", stands_at="end_stage", **UNDOES)
    job.go_on("check_push")
    done(world, "b")
    job.go_on()
    assert "needs the change of v2" in str(job.error) and "b" in world.files_at("d@latest")


def test_no_job_takes_out_an_undone_change_whose_repeat_has_succeeded(world):
    place(world)
    undone(world, "b broken")
    done(world, "b broken")
    world.run(5)
    undone(world, "c")
    assert "b" in world.files_at("d@latest")


@pytest.mark.parametrize("text", ["a", "b"], ids=["unchanged", "retry"])
def test_a_killed_job_keeps_its_files_if_the_server_has_recovered(world, text):
    place(world)
    world.is_sick = True
    abandoned(world, "b")
    world.is_sick = False
    assert done(world, text, **UNDOES).version == 2


def test_a_job_that_another_has_undone_can_be_repeated(world):
    place(world)
    world.is_sick = True
    abandoned(world, "b")
    undone(world, "c")
    world.is_sick = False
    done(world, "b", **UNDOES)


def test_an_unchanged_job_finishes_the_undo_of_a_killed_job(world):
    place(world)
    abandoned(world, "broken")
    done(world, "a", **UNDOES)
    assert world.files_at("d@latest") == files("a")


def test_a_killed_job_keeps_its_files_if_the_next_release_works(world):
    place(world)
    abandoned(world, "b broken")
    done(world, "", remove="broken", **UNDOES)
    assert world.files_at("d@latest") == files("a b")


def test_no_job_takes_out_a_change_whose_release_has_not_failed(world):
    place(world)
    world.is_loading = True
    done(world, "slow")
    world.run(5)
    world.operator.tag("d", "latest", 1)
    push(world, "b", stands_at="end_stage", **UNDOES).kill()
    job = push(world, "broken", stands_at="end_stage", **UNDOES)
    world.is_loading = False
    job.go_on()
    assert job.error.is_restored and world.files_at("d@latest") == files("a b")


@pytest.mark.parametrize(("text", "remove"), [("b", ()), ("b e", ()), ("", "a")])
def test_no_job_takes_out_what_a_successful_job_has_asked_for_too(world, text, remove):
    place(world)
    abandoned(world, "b broken", remove="a")
    done(world, text, remove=remove)
    undone(world, "c")
    assert world.files_at("d@latest") == files(f"b broken c {text}")


def test_no_job_takes_out_the_change_of_a_job_that_asked_for_no_undo(world):
    place(world)
    push(world, "broken", wait=True)
    for text in "bc":
        assert "a correction" in str(push(world, text, **UNDOES).error)
    assert world.files_at("d@latest") == files("a broken b c")


def test_no_job_takes_out_a_change_that_an_operator_has_released_again(world):
    place(world)
    undone(world, "broken")
    world.operator.tag("d", "latest", 2)
    world.run(5)
    undone(world, "b")
    assert world.files_at("d@latest") == files("a broken b")


def test_a_successful_job_keeps_its_files_when_they_fail_under_another_tag(world):
    place(world)
    place(world, "d@old")
    done(world, "b", **UNDOES)
    world.is_sick = True
    world._loaded.remove(world.operator.lookup("d@latest").content)
    world.operator.tag("d", "old", 2)
    world.run(5)
    undone(world, "c", "d@old", "old")
    assert "b" in world.files_at("d@old")


@pytest.mark.parametrize("step", ["stage", "commit_stage", "end_stage"])
@pytest.mark.parametrize("is_killed", [False, True])
def test_a_repair_that_is_killed_or_overtaken_loses_and_blocks_nothing(world, step, is_killed):
    place(world)
    abandoned(world, "broken", remove="a")
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    job.go_on("check_push")
    job.go_on(step)
    assert job.is_standing
    if is_killed:
        job.kill()
        world.run(40)
        done(world, "b", **UNDOES)
        done(world, "c", **UNDOES)
    else:
        world.operator.tag("d", "latest", 1)
        job.go_on()
        assert isinstance(job.error, NotRolledOut) and "--expect 1" not in str(job.error)
    assert world.files_at("d@latest") == files("a b c" if is_killed else "a")


# -- jobs that build on a waiting job -------------------------------------------------------------


def waiting(world, text, *arguments, **options):
    """Return a job whose release no server tries before the next one supersedes it."""
    world.is_loading = True
    done(world, "slow", *arguments)
    world.run(5)
    job = push(world, text, *arguments, stands_at="end_stage", **{"wait": True, **options})
    job.stands_at = None
    world.run(2)
    return job


def ended(world, job):
    world.run(2)
    world.is_loading = False
    return world.advance(job)


@pytest.mark.parametrize("options", [{}, UNDOES])
@each_placement
def test_a_job_succeeds_once_a_later_version_with_its_change_has_rolled_out(
    world, placed, base, tags, options
):
    place(world, placed)
    job = waiting(world, "b", base, tags, remove="a", keep=1, **options)
    for text in "ce":
        done(world, text, base, tags)
        world.run(2)
    assert not job.has_ended
    assert ended(world, job).error is None
    assert (job.pushed.version, [one.file.version for one in job.pushed.rollouts]) == (3, [5])


@pytest.mark.parametrize(
    ("text", "options", "path"),
    [
        ("b=corrected", {}, "b"),
        ("c", {"remove": "b"}, "b"),
        ("a", {}, "a"),
        ("slow c", {"base": None}, "b"),
    ],
    ids=["overwritten", "removed", "brought back", "replaced"],
)
def test_a_job_fails_once_its_change_is_out(world, text, options, path):
    place(world)
    job = waiting(world, "b", remove="a", **UNDOES)
    done(world, text, **options)
    assert world.run(5, lambda: job.has_ended) and job.error.reason == "superseded"
    assert f"v4 lacks the change that this push has made to {path!r}" in str(job.error)


@pytest.mark.parametrize("placed", ["d@latest", "d"])
def test_a_job_that_changes_no_file_fails_once_it_is_rolled_back(world, placed):
    place(world, placed)
    world.is_loading = True
    job = push(world, "a", stands_at="end_stage", wait=True, meta={"step": "2"})
    roll_back(world, placed)
    job.stands_at = None
    assert ended(world, job).error.reason == "superseded"


@pytest.mark.parametrize("is_rolled_back", [False, True])
def test_a_retry_fails_once_the_file_that_it_has_removed_is_back(world, is_rolled_back):
    place(world)
    done(world, "b", wait=True)
    world.is_loading = True
    assert push(world, "", remove="b", wait=True).error.reason == "timeout"
    job = push(world, "", remove="b", wait=True, stands_at="end_stage")
    if is_rolled_back:
        world.operator.tag("d", "latest", 2)
    else:
        done(world, "b c")
    job.stands_at = None
    assert world.run(5, lambda: job.has_ended) and job.error.reason == "superseded"


def test_the_files_of_another_name_count_as_the_change_of_a_job(world):
    world.operator.place("e@latest", at_once=1, ahead=True)
    job = waiting(world, "labels", "d@latest", "latest", "e", replace=True)
    done(world, "a=2", "e@latest", name="e")
    assert "lacks the change that this push has made to 'a'" in str(ended(world, job).error)


def test_a_job_in_its_trial_succeeds_if_the_other_change_comes_back_and_works(world):
    place(world)
    world.is_sick = True
    abandoned(world, "monday")
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    job.go_on("withdraw")
    world.is_sick = False
    done(world, "monday")
    job.go_on()
    assert job.error is None and world.files_at("d@latest") == files("a b monday")


@pytest.mark.parametrize("options", [{}, UNDOES])
def test_a_job_fails_with_the_later_release_and_undoes_nothing(world, options):
    place(world)
    job = waiting(world, "b", **options)
    done(world, "broken")
    error = ended(world, job).error
    assert error.reason == "superseded" and "the switch to v4 failed" in str(error)
    assert "v4 has the changes of this push" in str(error) and tags_of(world)["latest"] == 4
    assert ("the later push may undo itself" in str(error)) == bool(options)


def test_a_job_succeeds_if_its_own_release_completes_after_a_broken_one_has_begun(world):
    place(world)
    world.is_loading = True
    job = push(world, "b", stands_at="end_stage", **UNDOES)
    job.stands_at = None
    world.run(5)
    done(world, "broken")
    assert ended(world, job).error is None and job.pushed.rollouts[0].file.version == 2


@pytest.mark.parametrize(("later", "succeeds"), [("c", True), ("broken", False)])
def test_a_job_that_looks_late_comes_to_the_same_end(world, later, succeeds):
    place(world)
    job = waiting(world, "b")
    job.stands_at = "rollout"
    done(world, later)
    world.is_loading = False
    world.run(10)
    world.is_loading = True
    done(world, "", remove="b" if succeeds else "broken")
    job.go_on()
    assert (job.error is None) == succeeds
    assert succeeds or "v4 had failed on h0" in str(job.error)


def test_a_full_push_fails_if_a_job_builds_on_it_during_its_wait(world):
    place(world)
    job = waiting(world, "a b", None)
    done(world, "c")
    assert ended(world, job).error.reason == "superseded"


# -- the history of each reference ----------------------------------------------------------------


@each_version
@pytest.mark.parametrize("upgrades", [False, True])
def test_a_rollback_concerns_only_its_own_tag(world, upgrades):
    done(world, "b", tags="latest stable", remove="a")
    world.operator.tag("d", "stable", 1)
    if upgrades:
        world.trackers.upgrade()
    done(world, "c", keep=1)
    assert "d@stable" in refusal(world, "e", tags="latest stable")
    done(world, "e", tags="latest old")


def test_untagged_pushes_continue_the_history_of_their_references(world):
    world.operator.tag("d", "latest", done(world, "b", None, "").version)
    done(world, "c", "d", "old")
    done(world, "e", None, "")
    done(world, "f", "d", "old")


@pytest.mark.parametrize("keep", [None, 1])
def test_a_tagged_job_drops_no_files_of_untagged_jobs(world, keep):
    for text in "bc":
        done(world, text, "d", "", keep=keep)
    for flags in ({}, {"replace": True}, {"anew": True}, {"expect": 1}):
        said = refusal(world, "a=fix", "d@old", "old", **flags)
        assert "'b'" in said and "--replace" not in said
    done(world, "a=fix", "d@old", "old", name="other")
    done(world, "e", "d", "latest")
    assert "'b'" in refusal(world, "a=fix", "d@old", "old")
    assert "lacks 'b'" in done(world, "a=fix", "d@old", "old", anew=True).warning
    for tag in ("latest", "old"):
        assert not done(world, "f", f"d@{tag}", tag).warning


def test_the_bare_name_is_guarded_until_the_commit(world):
    slow = push(world, "a=fix", "d@old", "old", stands_at="stage")
    done(world, "b", "d", "")
    slow.go_on()
    assert isinstance(slow.error, Conflict) and world.files_at("d") == files("a b")


def test_trackers_guard_the_bare_name_for_an_older_client(world):
    slow = push(world, "a=fix", "d@old", "old", stands_at="stage")
    done(world, "b", "d", "")
    call = slow.client.call
    slow.client.call = lambda one, **options: call(
        replace(one, bare_job=None) if one.op == "commit_stage" else one, **options
    )
    slow.go_on()
    assert isinstance(slow.error, Unsupported)


def test_an_untagged_job_that_only_removes_blocks_nobody(world):
    done(world, "b")
    done(world, "", "d", "", remove="a")
    done(world, "c", "d@old", "old")


@each_version
def test_a_forgotten_tag_blocks_no_later_job(world):
    done(world, "b", tags="")
    assert "--base d@v2" in done(world, "c").warning
    done(world, "e", "d@v2", "")
    assert world.files_at("d") == files("a b e")


def test_a_wait_names_the_forgotten_tag(world):
    place(world)
    error = push(world, "b", tags="", wait=True).error
    assert isinstance(error, NotPushed) and str(error).endswith("add --tag latest")


# -- replace --------------------------------------------------------------------------------------


@each_version
def test_replace_drops_only_what_the_first_try_saw(world):
    done(world, "labels", name="e")
    done(world, "b", remove="a")
    assert "add --replace" in refusal(world, "labels", name="e")
    done(world, "labels", name="e", replace=True)
    slow = push(world, "labels=2", name="e", replace=True, stands_at="commit_stage")
    done(world, "theirs", "e@latest", name="e")
    slow.go_on()
    assert "--replace --anew" in str(slow.error)
    done(world, "labels=2", name="e", replace=True, anew=True)
    assert world.files_at("e@latest") == files("b labels=2")


def test_a_repeat_replaces_its_own_result(world):
    push(world, "labels", name="e", replace=True, stands_at="end_stage").kill()
    done(world, "b", remove="a")
    done(world, "labels", name="e", replace=True)


def test_the_cure_for_a_tag_past_a_pinned_base_works(world):
    done(world, "b", "d@old", "old")
    done(world, "c")
    assert "--base d@v3 --replace" in refusal(world, "e", "d@v1", "latest old")
    done(world, "e", "d@v3", "latest old", replace=True)


def test_replace_needs_a_base():
    with pytest.raises(BadRequest, match="needs --base"):
        PushRequest("path", "d", replace=True)


# -- copies ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(("version", "local"), [(SERVED, ""), (NEWEST, ""), (NEWEST, "h0")])
def test_a_job_keeps_the_copies_of_its_base(tmp_path, monkeypatch, version, local):
    monkeypatch.setattr(run, "_local_agent", lambda *_: {"peer": local})
    with NightlyWorld(tmp_path, version, hosts=3) as world:
        done(world, "a", None, copies=3)
        for text in "ab":
            assert not done(world, text).warning
            assert world.operator.copies("d@latest").wanted == 3
        assert len(done(world, "c", name="e").holders) == 2
        assert len(done(world, "c", copies=1).holders) == 1


@pytest.mark.parametrize("fault", ["stops", "dies", "fails"])
def test_too_few_hosts_for_the_copies_of_the_base_only_warn(tmp_path, fault):
    with NightlyWorld(tmp_path, hosts=3) as world:
        done(world, "a", None, copies=3)
        host = world.hosts["h2"]
        if fault == "fails":
            host.distrusts |= {(f"d@v{number}", number) for number in (2, 3)}
        elif fault == "stops":
            host.stop(1000)
        else:
            host.crash(None, 1000)
            world.run(30)  # its lease ends during the job
        assert "2 of its base's 3 copies" in done(world, "b").warning
        host.distrusts.clear()
        host.heal()
        world.run(10)
        assert len(done(world, "c").holders) == 3


@each_version
@pytest.mark.parametrize("keep", [1, 2])
def test_an_undo_keeps_the_files_of_other_jobs_under_a_small_retention(world, keep):
    place(world, "d@old")
    done(world, "hourly")
    for night in "12":
        assert push(world, f"broken={night}", tags="latest old", keep=keep, **UNDOES).error
        assert "hourly" in world.files_at("d@latest")
    if world.trackers.machine.version == NEWEST:
        done(world, "good", tags="latest old", keep=keep, **UNDOES)
        assert world.files_at("d@old") == files("a hourly good")
