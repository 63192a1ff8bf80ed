# Three trackers, two agents and a publisher on one machine, to try them.
# docs/fleet/deploy.md explains it.
name: p2p-cluster

x-tracker: &tracker
  image: p2p-cluster
  pull_policy: never # tracker-1 builds it; no registry has it
  restart: unless-stopped
  stop_grace_period: 30s
  # Joins with the join token that the service 'invite' has written.
  entrypoint: [sh, -c, 'P2P_NODE_JOIN="$$(cat /join/tracker)" exec run-tracker']
  depends_on: {invite: {condition: service_completed_successfully}}

x-host: &host
  image: p2p-cluster
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 10s # through podman's API, the default is an immediate kill
  working_dir: /data
  depends_on: {invite: {condition: service_completed_successfully}}

x-agent: &agent
  <<: *host
  entrypoint:
    - sh
    - -c
    - p2p-cluster join - < /join/agent && exec p2p-cluster agent --paths /data/paths

services:
  tracker-1:
    <<: *tracker
    pull_policy: build
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    entrypoint: [run-tracker]
    depends_on: []
    hostname: tracker-1
    environment: &settings
      P2P_NODE_ID: tracker-1
      P2P_NODE_LISTEN: 0.0.0.0:7000
      P2P_NODE_ADVERTISE: tracker-1:7000
      P2P_NODE_TRUST: cluster # hosts accept every publisher of the cluster
    volumes: [tracker-1:/data]

  tracker-2:
    <<: *tracker
    hostname: tracker-2
    environment: {<<: *settings, P2P_NODE_ID: tracker-2, P2P_NODE_ADVERTISE: "tracker-2:7000"}
    volumes: [tracker-2:/data, join:/join]

  tracker-3:
    <<: *tracker
    hostname: tracker-3
    environment: {<<: *settings, P2P_NODE_ID: tracker-3, P2P_NODE_ADVERTISE: "tracker-3:7000"}
    volumes: [tracker-3:/data, join:/join]

  # Writes the join tokens, once.
  invite:
    image: p2p-cluster
    pull_policy: never
    entrypoint:
      - sh
      - -c
      - |
        set -e
        test ! -s /join/peer || exit 0
        try() { p2p-cluster invite --data-dir /data/node --for 1h "$$@"; }
        invite() { # Attempts fail while tracker-1 starts, so only the last one shows its error.
          for _ in $$(seq 120); do try "$$@" 2> /dev/null && return; sleep 1; done
          try "$$@"
        }
        invite --as tracker --uses 2 > /join/tracker
        invite --as reader --uses 100 > /join/agent
        invite --as publisher --uses 100 > /join/peer
    depends_on: {tracker-1: {condition: service_started}}
    volumes: [tracker-1:/data, join:/join]

  agent-1:
    <<: *agent
    hostname: agent-1
    volumes: [agent-1:/data, join:/join]

  agent-2:
    <<: *agent
    hostname: agent-2
    volumes: [agent-2:/data, join:/join]

  # The publisher: run commands here. It also fetches 'demo' once that is published, and serves it.
  peer:
    <<: *host
    hostname: peer
    entrypoint:
      - sh
      - -c
      - p2p-cluster join - < /join/peer && exec p2p-cluster follow demo --seed --output /data/demo
    volumes: [peer:/data, join:/join]

volumes: {tracker-1: {}, tracker-2: {}, tracker-3: {}, agent-1: {}, agent-2: {}, peer: {}, join: {}}
