"""Which role may run which operation. Pure.

A peer belongs to the principal whose key its id ends with (:attr:`Principal.peer_suffix`).

The tables come from the declarations of the operations. A role includes the rights of those before
it, in the order of :class:`AccessRole`.
"""

from __future__ import annotations

from types import MappingProxyType
from typing import Final

from tracker_raft.errors import Forbidden
from tracker_raft.identity.principal import AccessRole, Principal
from tracker_raft.protocol.operation_list import BY_NAME

LEAST_ROLE: Final = MappingProxyType({op: cls.declared.role for op, cls in BY_NAME.items()})
"""The least role that may run an operation, by its name."""
ANONYMOUS: Final = frozenset(op for op, cls in BY_NAME.items() if cls.declared.anonymous)
"""The operations that a connection without a certificate may run, which are those that it needs to
get one."""
AS_PEER: Final = frozenset(op for op, cls in BY_NAME.items() if "peer" in cls.__struct_fields__)
"""The operations that act for a peer. The peer must belong to the client that sends them."""
_RANK: Final = {role: rank for rank, role in enumerate(AccessRole)}


def check(principal: Principal | None, operation: str) -> None:
    """Raise :class:`Forbidden` unless ``principal`` may run ``operation``. Nobody may run an
    unknown operation. None stands for a connection without a certificate."""
    if principal is None:
        if operation not in ANONYMOUS:
            raise Forbidden(
                f"{operation}: needs a certificate; get an invitation from an operator of the "
                f"cluster, and run 'p2p-cluster join TOKEN' with it; nothing was done"
            )
        return
    least = LEAST_ROLE.get(operation)
    if least is None or _RANK[principal.role] < _RANK[least]:
        needed = "no role" if least is None else f"role {least}"
        invite = "invite" if least is None else f"invite --as {least}"
        raise Forbidden(
            f"{operation}: needs {needed}, and {principal.name} is {principal.role}; nothing was "
            f"done. To change your role, ask an operator to run 'p2p-cluster {invite}', and pass "
            f"the join token to 'p2p-cluster join --replace TOKEN'"
        )


def check_peer(principal: Principal, peer: object) -> None:
    """Raise :class:`Forbidden` unless ``peer``, an id, is a peer of ``principal``. Operators may
    act for every peer. An invalid id is for others to refuse."""
    if _RANK[principal.role] >= _RANK[AccessRole.OPERATOR] or type(peer) is not str:
        return
    if not peer.endswith(principal.peer_suffix):
        raise Forbidden(
            f"peer {peer[:80]!a} belongs to another key: the ids of the peers of {principal.name} "
            f"end with {principal.peer_suffix!r}; nothing was done"
        )
