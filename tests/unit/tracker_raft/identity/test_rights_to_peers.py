"""Who may act for a peer."""

import pytest

from tracker_raft.errors import Forbidden
from tracker_raft.identity import rights
from tracker_raft.identity.principal import AccessRole, Principal

FOREIGN = "host" + Principal(AccessRole.READER, "bob", "b" * 64).peer_suffix


@pytest.mark.parametrize("role", [AccessRole.READER, AccessRole.PUBLISHER])
def test_a_user_acts_only_for_the_peers_of_the_own_key(role):
    ann = Principal(role, "ann", "a" * 64)
    rights.check_peer(ann, "host" + ann.peer_suffix)
    with pytest.raises(Forbidden, match="another key"):
        rights.check_peer(ann, FOREIGN)


def test_an_operator_acts_for_every_peer():
    rights.check_peer(Principal(AccessRole.OPERATOR, "ann", "a" * 64), FOREIGN)
