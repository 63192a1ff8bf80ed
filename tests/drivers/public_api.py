"""The public functions and methods of the packages, for tests that walk them."""

import inspect

import peer
import tracker_raft
from tracker_raft import testing

PACKAGES = peer, tracker_raft, testing
CLASSES = (
    *(peer.Peer, tracker_raft.TrackerClient, tracker_raft.Cluster),
    *(testing.ChaosCluster, testing.Chaos, testing.Workload),
)
FUNCTIONS = {
    f"{package.__name__}.{name}": function
    for package in PACKAGES
    for name in package.__all__
    if inspect.isfunction(function := getattr(package, name))
}
METHODS = {
    f"{cls.__name__}.{name}": method
    for cls in CLASSES
    for name, method in inspect.getmembers(cls, inspect.isroutine)
    if name == "__init__" or not name.startswith("_")
}


def parameters(function):
    """Those with an annotation, which leaves out ``self``."""
    every = inspect.signature(function).parameters.values()
    return [one for one in every if one.annotation is not one.empty]
