"""If a test here fails, a subscriber of a live folder misses files, or loads half a version."""

import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest
from edited_trees import described
from live_folders import NAME, lab_in
from waiting import LIMIT_S, wait_until

pytestmark = [pytest.mark.full, pytest.mark.tracker_cluster(nodes=1, fresh=True)]

WORK = {"report": "one", "config": "ann", "tables/a": "1,2"}


@pytest.fixture
def lab(tmp_path, publisher):
    with lab_in(tmp_path, publisher.host.client) as made:
        yield made


def test_a_start_without_trackers_takes_the_folder_as_it_is(lab):
    lab.publish(WORK)
    with lab.bob.follow(NAME, lab.copy) as following:
        next(following)
    (lab.copy / "config").write_text("bob")
    (lab.copy / "report").unlink()
    with lab.peer().follow(NAME, lab.copy, offline=True) as following:
        fetched = next(following)
    assert (fetched.edited, fetched.missing) == (("config",), ("report",))


@pytest.mark.parametrize("deleted", ["tables", ""])
def test_a_subscriber_gets_a_late_file_and_those_that_were_deleted(lab, deleted):
    lab.publish(WORK, withheld=["config"])
    with ThreadPoolExecutor() as pool, lab.bob.follow(NAME, lab.copy) as following:
        assert next(following).missing == ("config",)
        lab.publish(WORK)
        assert next(following).missing == ()
        shutil.rmtree(lab.copy / deleted)
        step = pool.submit(next, following)
        wait_until((lab.copy / "tables/a").exists, "the deleted file is back")
        last = lab.publish(WORK | {"report": "two"})
        assert step.result(LIMIT_S).version == last.version, "its return was no new version"


def test_a_program_that_loads_gets_only_whole_versions(lab):
    seen, starved = [], []
    lab.publish(WORK, withheld=["config"])
    options = {"progress": lambda now: now.lacking and starved.append(now)}
    with lab.bob.follow(NAME, lab.copy, load=lambda x: seen.append(described(x.path)), **options):
        wait_until(lambda: len(starved) > 3, "it waits for the file")
        lab.publish(second := WORK | {"report": "two"})
        wait_until(lambda: seen, "it has loaded a version")
    assert seen == [second]
