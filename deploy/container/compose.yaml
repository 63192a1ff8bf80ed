# Three trackers and a peer on one machine, to try them. docs/deploy.md explains it.
x-tracker: &tracker
  image: p2p-cluster
  pull_policy: never # tracker-1 builds it; no registry has it
  restart: unless-stopped
  stop_grace_period: 30s
  # Joins with the line that the service 'invite' has written.
  entrypoint: [sh, -c, 'P2P_NODE_JOIN="$$(cat /join/tracker)" exec p2p-cluster node']
  depends_on: {invite: {condition: service_completed_successfully}}

services:
  tracker-1:
    <<: *tracker
    pull_policy: build
    build: {context: ../.., dockerfile: deploy/container/Containerfile}
    entrypoint: [p2p-cluster, node]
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

  # Writes a line for trackers and one for peers, once.
  invite:
    image: p2p-cluster
    pull_policy: never
    entrypoint:
      - sh
      - -c
      - |
        test -s /join/peer && exit
        invite() { until p2p-cluster invite --data-dir /data/node --for 1h "$$@"; do sleep 1; done; }
        invite --as tracker --uses 2 > /join/tracker
        invite --as publisher --uses 100 > /join/peer
    depends_on: {tracker-1: {condition: service_started}}
    volumes: [tracker-1:/data, join:/join]

  # Fetches 'demo' once it is published, and serves it.
  peer:
    image: p2p-cluster
    pull_policy: never
    restart: unless-stopped
    hostname: peer
    entrypoint:
      - sh
      - -c
      - p2p-cluster join - < /join/peer && exec p2p-cluster follow demo --seed --output /data/demo
    depends_on: {invite: {condition: service_completed_successfully}}
    volumes: [peer:/data, join:/join]

volumes: {tracker-1: {}, tracker-2: {}, tracker-3: {}, peer: {}, join: {}}
