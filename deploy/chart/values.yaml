# docs/kubernetes.md is the guide. Objects have fixed names, so a namespace holds one release.

image:
  # Where you have pushed the image of deploy/container/Containerfile.
  repository: registry.example.com/p2p-cluster
  # Empty: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets in the release's namespace.
  pullSecrets: []

# Lets the three trackers share a node, as in kind or minikube.
singleNode: false

# Such as cluster.local. Empty: the trackers' names end in ".svc", which every pod resolves.
clusterDomain: ""

# Whose signatures nodes accept: every publisher of the cluster (cluster), or the first signer of
# each name (pinned). It counts only when the cluster is bootstrapped.
trust: cluster

trackers:
  # Kubernetes cannot change these two after the install. An empty class is the default one.
  storageClass: ""
  storage: 10Gi
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  # Of the container beside each tracker that keeps the Secrets valid.
  keeperResources:
    requests: {cpu: 10m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  podAnnotations: {}

agents:
  # The directory on each node. It holds data/store, data/paths (the placed names) and home (the
  # node's key).
  hostPath: /var/lib/p2p-cluster
  # The size of each node's store. null: the free space of its disk.
  limit: 200G
  # Labels of all agents, for 'place --on': {site: berlin}
  labels: {}
  # Labels that each agent copies from its node when it starts: {gpu: nvidia.com/gpu.product}
  # With any of these, the agents may read Node objects.
  nodeLabels: {}
  # The switch command, which /bin/sh runs in the agent's container. The image has Python and the
  # scripts of deploy/switch. Reach the node's server by a Service with internalTrafficPolicy: Local.
  # If the server mounts the claim at /data/paths, P2P_SWITCH_PATH holds in both pods.
  onSwitch: ""
  # Empty: 10m.
  switchTimeout: ""
  # Commands for single names: {"team/a@stable": {command: reload_vllm.py --url ..., timeout: 30m}}
  switch: {}
  # More variables, as in a pod. Take keys from Secrets, with valueFrom.
  env: []
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  nodeSelector: {}
  affinity: {}
  # The usual taints of GPU nodes. Your list replaces this one.
  tolerations:
    - {key: nvidia.com/gpu, operator: Exists}
    - {key: amd.com/gpu, operator: Exists}
    - {key: sku, operator: Equal, value: gpu}
  priorityClassName: ""
  podAnnotations: {}
  # How many agents an upgrade replaces at once.
  maxUnavailable: 10%

# These namespaces get the read-only claim p2p-models, with the placed names of a pod's own node.
# They must exist. Their pods can read every placed name. The files belong to user 10001, so run
# those pods as another user.
claimNamespaces: []

# Each Service leads to the agent of the caller's node. Gateways ask for no certificate: whoever
# reaches one can read the names with these prefixes.
gateways:
  # The Hugging Face mirror, at http://p2p-hf:7181
  hf:
    enabled: true
    names: [team/]
  # The S3 gateway, at http://p2p-s3:7182
  s3:
    enabled: false
    names: [team/]
  # A NetworkPolicy admits pods of the release's namespace and of these. Not every network enforces it.
  namespaces: []
  # The mirror of container images, at 127.0.0.1:7183 on each node. It has no Service, and refuses
  # pods and other nodes. Point containerd at it as docs/images.md says.
  oci:
    enabled: false
    # Registries without a public address: [oci://registry.corp/, "oci+http://10.0.0.5:5000/"]
    registries: []
    # Private repositories whose layers the nodes exchange: [registry.corp/team]
    share: []

publisher:
  # Keeps a publisher's identity in the Secret p2p-publisher, for Jobs that push. Uninstalling
  # deletes its key, and the next one lacks its roles in namespaces.
  enabled: false

# The Service p2p-tracker-external, for clients outside the cluster. They still need a certificate.
external:
  enabled: false
  # Or LoadBalancer.
  type: NodePort
  # 0: Kubernetes chooses one.
  nodePort: 0
  annotations: {}

# Takes backups into the claim p2p-backups, with an operator's identity in the Secret p2p-backup.
# The pod is scheduled like a tracker's. Uninstalling keeps the claim.
backup:
  enabled: false
  every: 1h
  keep: 24
  storageClass: ""
  storage: 10Gi
  resources:
    requests: {cpu: 10m, memory: 128Mi}

metrics:
  # Keeps a reader's identity in the Secret p2p-metrics, and renews it. Without the Prometheus
  # Operator, mount that Secret and use the scrape_configs of docs/metrics.md.
  enabled: false
  # PodMonitors for the Prometheus Operator. They turn the Secret on too.
  podMonitors:
    enabled: false
    interval: 30s
    # The labels by which your Prometheus selects them.
    labels: {}
