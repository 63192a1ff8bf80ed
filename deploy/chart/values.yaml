# docs/fleet/kubernetes.md is the guide. Objects have fixed names, so a namespace holds one release.
# Releases that share nodes each need their own agents.hostPath.

# For a parent chart's "condition: p2p-cluster.enabled".
enabled: true

# Labels of every object and pod, beside the usual app.kubernetes.io ones. Pods keep the chart's
# label "app", by which they are selected. The trackers' claims get only that one.
commonLabels: {}

image:
  # Where you have pushed the image of deploy/container/Containerfile.
  repository: registry.example.com/p2p-cluster
  # Empty: the chart's appVersion.
  tag: ""
  # Such as sha256:4f5e... It replaces the tag.
  digest: ""
  pullPolicy: IfNotPresent
  # Names of Secrets in the release's namespace. Those of global.imagePullSecrets are added.
  pullSecrets: []

# Lets the trackers share a node, as in kind or minikube.
singleNode: false

# Such as cluster.local. Empty: the trackers' names end in ".svc", which every pod resolves.
clusterDomain: ""

# Whose signatures nodes accept: every publisher of the cluster (cluster), or the first signer of
# each name (pinned). It counts only when the cluster is bootstrapped.
trust: cluster

trackers:
  # 3 or 5, each on its own node. Five survive two failures. You can change it after the install.
  replicas: 3
  # Kubernetes cannot change these two after the install. An empty class is the default one.
  storageClass: ""
  storage: 10Gi
  resources:
    requests: {cpu: 250m, memory: 256Mi}
  # Of the container beside each tracker that keeps the Secrets valid, and of the one beside each
  # agent that copies agents.nodeLabels.
  keeperResources:
    requests: {cpu: 10m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # It adds to the rule that keeps the trackers on different nodes.
  affinity: {}
  # One without a labelSelector selects the trackers. A tracker stays in the zone of its volume.
  topologySpreadConstraints:
    - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: ScheduleAnyway}
  podAnnotations: {}
  podLabels: {}
  serviceAccount:
    # false: you have made the named account. The chart still gives it its rights.
    create: true
    # Empty: p2p-tracker.
    name: ""
    annotations: {}
  # Choose the user before the install: a tracker refuses another user's files. null removes a key,
  # or all. On OpenShift, remove runAsUser, runAsGroup and fsGroup.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    # Not each time: it would open the private keys to the group.
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: {type: RuntimeDefault}
  # This, the variables and the mounts hold for both containers.
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  # More variables, as in a pod: [{name: P2P_NODE_LOG_FORMAT, value: text}]
  env: []
  extraVolumes: []
  extraVolumeMounts: []

agents:
  # The directory on each node. It holds data/store, data/paths (the placed names) and home (the
  # node's key). To change it after the install, follow "Move the directory" in the guide.
  hostPath: /var/lib/p2p-cluster
  # The size of each node's store. null: the free space of its disk.
  limit: 200G
  # The store keeps so much of its disk free (20% or 50G), because a kubelet evicts pods below 15%.
  # Cached versions give way to it, and never use it. Lower it for a disk that the kubelet does not
  # use. null: 5%, which a version may use.
  reserve: 20%
  # Placed versions and pushed copies may use the reserve until only so much is free.
  # "": 16% with the reserve of 20%, and otherwise the whole reserve.
  reserveFloor: ""
  # Labels of all agents, for 'place --on': {site: berlin}
  labels: {}
  # Labels that each agent copies from its node, also later: {gpu: nvidia.com/gpu.product}
  # With {zone: topology.kubernetes.io/zone}, one node of a zone brings each byte in, the others get
  # it from within the zone, and copies spread over zones.
  # With any of these, the agents may read Node objects.
  nodeLabels: {}
  # The switch command, which /bin/sh runs in the agent's container. The image has Python and the
  # scripts of deploy/switch. Reach the node's server by a Service with internalTrafficPolicy: Local.
  # If the server mounts the claim at /data/paths, P2P_SWITCH_PATH holds in both pods.
  onSwitch: ""
  # NAMESPACE/NAME of the Service whose pods onSwitch reloads. A node without such a pod then switches
  # without the command. The namespace must exist. The agents may list its pods, and read Node objects.
  serverService: ""
  # Python servers in pods with this supplemental group take part in rollouts, as in
  # deploy/kubernetes/examples/python-server.yaml. 0: none do.
  serverGroup: 0
  # Empty: 10m.
  switchTimeout: ""
  # Commands for single names: {"team/a@stable": {command: reload_vllm.py --url ..., timeout: 30m}}
  # Each command takes a serverService of its own.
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
  podLabels: {}
  serviceAccount:
    # null: only with a name, annotations or rights in the API; else the pods use the account "default".
    create: null
    # Empty: p2p-agent.
    name: ""
    # A cloud role for s3:// origins: {eks.amazonaws.com/role-arn: "arn:aws:iam::1234:role/models"}
    annotations: {}
  # null removes a key, or all. Without runAsUser, the user is the image's, 10001.
  podSecurityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  securityContext:
    allowPrivilegeEscalation: false
    readOnlyRootFilesystem: true
    capabilities: {drop: [ALL]}
  # An init container runs as root, and gives hostPath's data and home to the agents' user, also
  # after you change that user. Without it, make both directories for that user on each node.
  volumePermissions:
    enabled: true
  # For the agent's container, such as a private CA or your switch scripts.
  extraVolumes: []
  extraVolumeMounts: []
  # How many agents an upgrade replaces at once.
  maxUnavailable: 10%

# These namespaces get the read-only claim p2p-models, with the placed names of a pod's own node.
# They must exist. Their pods can read every placed name. The files belong to the agents' user, so
# run those pods as another user.
claimNamespaces: []
# A second release needs another name to serve the same namespace.
claimName: p2p-models

# These need rights beyond the release's namespace. Turn off those whose rights you lack.
clusterWide:
  # Lists all DaemonSets at the install, to refuse another release's directory or port.
  findReleases: true
  # With claimNamespaces, from Kubernetes 1.30: a ValidatingAdmissionPolicy refuses to move the
  # agents away from the claims' directory, also for kubectl and Argo CD.
  holdHostPath: true
  # With claimNamespaces: a ClusterRole lets the trackers free the volume of a deleted claim. A
  # change of claimNamespaces then restarts the trackers, one at a time.
  freeVolumes: true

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
  # pods and other nodes. Point containerd at it as docs/fleet/images.md says.
  oci:
    enabled: false
    # The port on the node. A second release on the same nodes needs another.
    port: 7183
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
# The pod has the trackers' nodes and security contexts. Uninstalling keeps the claim.
# It saves the authorities there too, so whoever reads the claim can act as any member.
backup:
  enabled: false
  every: 1h
  keep: 24
  storageClass: ""
  storage: 10Gi
  resources:
    requests: {cpu: 10m, memory: 128Mi}
  podAnnotations: {}
  podLabels: {}
  # As for the agents. An empty name is p2p-backup.
  serviceAccount:
    create: null
    name: ""
    annotations: {}
  extraVolumes: []
  extraVolumeMounts: []

# Brings the cluster back from the claim p2p-backups, once most trackers have an empty volume. Each
# name is restored only once, so these values may stay set.
restore:
  # latest, or the name of a file in /data/backups.
  from: ""
  # A name that the cluster has never had, such as p2p-b.
  cluster: ""
  # Only if the saved authorities are lost. Every node and identity then gets a new key.
  newAuthorities: false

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
