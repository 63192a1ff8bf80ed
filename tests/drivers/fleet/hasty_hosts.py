"""The process of played hosts with a heartbeat each second, so that a recovery ends sooner."""

import sys

from bench.played import stage
from peer.fleet.agent import heartbeat

if __name__ == "__main__":
    heartbeat.REPORTS_PER_LEASE = heartbeat.LEASE_S
    stage.main(*sys.argv[1:])
