"""Conditional requests, case by case after RFC 9110, section 13."""

import pytest

from peer.gateways.http.conditions import Outcome, evaluate

DATE = "Sat, 29 Oct 1994 19:43:31 GMT"


@pytest.mark.parametrize(
    ("headers", "outcome"),
    [
        ({}, Outcome.PROCEED),
        ({"if-match": '"old", "now"'}, Outcome.PROCEED),
        ({"if-match": "*"}, Outcome.PROCEED),
        ({"if-match": '"old"'}, Outcome.FAILED),
        ({"if-match": 'W/"now"'}, Outcome.FAILED),
        ({"if-match": '"a,*"'}, Outcome.FAILED),
        ({"if-match": "now"}, Outcome.FAILED),
        ({"if-match": ""}, Outcome.FAILED),
        ({"if-none-match": '"old"'}, Outcome.PROCEED),
        ({"if-none-match": '"old",W/"now"'}, Outcome.NOT_MODIFIED),
        ({"if-none-match": "*"}, Outcome.NOT_MODIFIED),
        ({"if-range": '"now"'}, Outcome.PROCEED),
        ({"if-range": '"old"'}, Outcome.IGNORE_RANGE),
        ({"if-range": 'W/"now"'}, Outcome.IGNORE_RANGE),
        ({"if-range": "*"}, Outcome.IGNORE_RANGE),
        ({"if-range": DATE}, Outcome.IGNORE_RANGE),
        ({"if-modified-since": DATE, "if-unmodified-since": DATE}, Outcome.PROCEED),
        ({"if-match": '"old"', "if-none-match": '"now"'}, Outcome.FAILED),
        ({"if-none-match": '"now"', "if-range": '"old"'}, Outcome.NOT_MODIFIED),
    ],
)
def test_conditions(headers, outcome):
    assert evaluate(headers, '"now"') is outcome
