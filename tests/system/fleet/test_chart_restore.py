"""deploy/chart: the values and the rights of backups and restores."""

from __future__ import annotations

import pytest
from fleet.chart_driver import helm, objects, pytestmark  # noqa: F401 the same marks

from tracker_raft.admin.kubernetes import main

BACKUP = {"backup": {"enabled": True}}
RESTORE = {"from": "latest", "cluster": "p2p-b", "newAuthorities": True}


def test_the_values_of_a_restore_change_only_the_backup_pod():
    """Broken: they restart the trackers, whose upgrade never ends without a majority."""
    before, after = objects(BACKUP), objects({**BACKUP, "restore": RESTORE})
    assert [name for name in after if after[name] != before[name]] == ["Deployment/p2p-backup"]
    _, restore = after["Deployment/p2p-backup"]["spec"]["template"]["spec"]["containers"]
    parsed = main.commands["restore"].make_context("restore", ["--pod-ip=::1", *restore["args"]])
    assert [parsed.params[key] for key in ("name", "cluster", "new_authorities")] == [
        *RESTORE.values()
    ]
    (rule,) = after["Role/p2p-backup"]["rules"]
    assert rule["resourceNames"] == ["p2p-join"]


@pytest.mark.parametrize(
    ("values", "cure"),
    [
        ({"restore": RESTORE}, "backup.enabled"),
        ({**BACKUP, "restore": {"from": "latest"}}, "set both"),
        ({**BACKUP, "restore": {**RESTORE, "cluster": "p2p"}}, "such as p2p-b"),
        ({**BACKUP, "restore": {**RESTORE, "from": "../a.backup"}}, "from"),
        (
            {**BACKUP, "agents": {"serviceAccount": {"name": "p2p-backup", "create": False}}},
            "give the agents another",
        ),
    ],
)
def test_values_that_cannot_work_are_refused(values, cure):
    done = helm("template", "p2p", values=values)
    assert done.returncode != 0
    assert cure in done.stderr
