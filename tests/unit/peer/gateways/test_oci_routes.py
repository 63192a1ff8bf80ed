"""The pure parts of the mirror of images: routes, Accept headers and replies."""

import pytest

from peer.gateways.oci.replies import as_error, as_list
from peer.gateways.oci.routes import is_accepted, list_query, route_of
from peer.origins.oci.names import BadName
from tracker_raft.errors import Unavailable
from tracker_raft.support.http.messages import Request


def request(target):
    return Request.parse(target, "localhost")


@pytest.mark.parametrize(
    ("target", "repository"),
    [
        ("/v2/alpine/manifests/3?ns=docker.io", "docker.io/library/alpine"),
        ("/v2/docker.io/alpine/manifests/3", "docker.io/library/alpine"),
        ("/v2/a.b/blobs/c/manifests/3?ns=r.test%3A5000", "r.test:5000/a.b/blobs/c"),
        ("/v2/localhost_5000/app/tags/list", "localhost:5000/app"),
    ],
)
def test_a_route_names_its_repository(target, repository):
    assert str(route_of(request(target)).repository) == repository


@pytest.mark.parametrize("rest", ["a/../b/tags/list?ns=r.test", "a/tags/list?ns=r.test&ns=s.test"])
def test_an_ambiguous_name_is_refused(rest):
    with pytest.raises(BadName):
        route_of(request(f"/v2/{rest}"))


def test_the_most_specific_entry_of_accept_decides():
    assert all(is_accepted("a/b", one) for one in ("", "*/*", "a/*", "c/d, A/B; q=0.1"))
    assert not any(is_accepted("a/b", one) for one in ("a/c", "*/*, a/b;q=0"))


def test_the_next_page_of_a_list_is_at_the_mirror():
    asked = request("/v2/a/tags/list?n=1&ns=r.test")
    reply = as_list(asked, b"{}", {"Link": '<https://r.test/v2/a/tags/list?last=x>; rel="next"'})
    assert list_query(asked) == "?n=1"
    assert dict(reply.headers)["Link"] == '</v2/a/tags/list?last=x&ns=r.test>; rel="next"'


def test_a_rate_limit_makes_containerd_fall_back_at_once():
    reply = as_error(Unavailable("limited", retry_after_s=1.5), None)
    assert (reply.status, dict(reply.headers)["Retry-After"]) == (503, "2")
