"""The ACLs of Windows are judged as its documents define them."""

import pytest

from tracker_raft.support.system.native.access_lists import access_in, admit_alike, private

ME, OTHER = "S-1-5-21-1-2-3-1001", "S-1-5-21-1-2-3-1002"
PROFILE = f"(A;OICIID;FA;;;SY)(A;OICIID;FA;;;BA)(A;OICIID;FA;;;{ME})"
READ, WRITE = 0o044, 0o022


@pytest.mark.parametrize(
    ("acl", "others"),
    [
        pytest.param(f"D:{PROFILE}", 0, id="below the profile"),
        pytest.param(private(ME, is_directory=True).removeprefix(f"O:{ME}"), 0, id="ours"),
        pytest.param("D:P(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICI;FA;;;OW)", 0, id="of mkdir"),
        pytest.param(f"D:AI{PROFILE}(A;OICI;FA;;;S-1-15-3-12-34)", 0, id="a sandboxed app"),
        pytest.param(f"D:{PROFILE}(A;;0x100020;;;WD)", 0, id="passing through"),
        pytest.param(f"D:(D;;FA;;;{OTHER}){PROFILE}", 0, id="a denial"),
        pytest.param("D:", 0, id="nobody"),
        pytest.param(f"D:{PROFILE}(A;OICIID;0x1200a9;;;BU)", READ, id="users read"),
        pytest.param(f"D:{PROFILE}(A;;FR;;;{OTHER})", READ, id="a colleague reads"),
        pytest.param(f"D:(D;;FR;;;{OTHER})(A;;FR;;;WD)", READ, id="all but one"),
        pytest.param(f"D:{PROFILE}(A;ID;0x1301bf;;;AU)", READ | WRITE, id="below a drive"),
        pytest.param("D:(A;OICIIO;SDGXGWGR;;;AU)", READ | WRITE, id="only passed down"),
        pytest.param("D:(A;;LC;;;AU)", WRITE, id="adding directories"),
        pytest.param(f"D:(A;;0x40000;;;{OTHER})", WRITE, id="changing the ACL"),
        pytest.param("D:(A;;ZZ;;;WD)", READ | WRITE, id="an unknown right"),
        pytest.param('D:(XA;;FA;;;WD;(@User.Title=="PM"))', READ | WRITE, id="a condition"),
        pytest.param("D:NO_ACCESS_CONTROL", READ | WRITE, id="a null ACL"),
        pytest.param("", READ | WRITE, id="no ACL"),
    ],
)
def test_what_other_users_may_do(acl, others):
    assert access_in(f"O:{ME}{acl}", {ME}) == (ME, others)


@pytest.mark.parametrize(
    ("sddl", "owner"), [("O:BAD:", "BA"), (f"O:{OTHER}G:DUD:", OTHER), ("", ""), ("nonsense", "")]
)
def test_the_owner(sddl, owner):
    assert access_in(sddl, {ME}).owner == owner


@pytest.mark.parametrize(
    ("of_file", "is_alike"),
    [
        pytest.param("(A;ID;0x1200a9;;;BU)(A;ID;0x1301bf;;;AU)", True, id="inherited"),
        pytest.param("(A;;0x1301bf;;;AU)", False, id="fewer users"),
        pytest.param("(A;;FR;;;BU)(A;;FR;;;AU)", False, id="nobody writes"),
        pytest.param(f"(D;;FR;;;{OTHER})(A;;FR;;;BU)(A;;0x1301bf;;;AU)", False, id="a denial"),
    ],
)
def test_whether_a_directory_admits_the_users_of_a_file(of_file, is_alike):
    below_a_drive = "(A;OICIID;0x1200a9;;;BU)(A;ID;0x1301bf;;;AU)(A;OICIIOID;SDGXGWGR;;;AU)"
    of_directory = f"D:AI{PROFILE}{below_a_drive}(A;OICIIOID;GA;;;CO)"
    assert admit_alike(f"D:{PROFILE.replace('OICI', '')}{of_file}", of_directory) is is_alike
