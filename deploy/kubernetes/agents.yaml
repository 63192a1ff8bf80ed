# An agent on each node. docs/fleet/kubernetes.md explains it. On the node:
#   /var/lib/p2p-cluster/data/paths   what is placed there; other pods mount this, and nothing else
#   /var/lib/p2p-cluster/data/store   the store
#   /var/lib/p2p-cluster/home         the node's private key
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-agent
spec:
  selector:
    matchLabels: {app: p2p-agent}
  updateStrategy:
    # No surge: a store has one agent at a time.
    rollingUpdate: {maxUnavailable: 10%}
  template:
    metadata:
      labels: {app: p2p-agent}
    spec:
      terminationGracePeriodSeconds: 10
      automountServiceAccountToken: false
      enableServiceLinks: false
      tolerations: # the usual taints of GPU nodes; add your own
        - {key: nvidia.com/gpu, operator: Exists}
        - {key: amd.com/gpu, operator: Exists}
        - {key: sku, operator: Equal, value: gpu}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        # The kubelet creates host directories for root, and fsGroup does not apply to them.
        # Files of an earlier user change hands. chown takes a directory last, so it can resume.
        - name: directories
          image: p2p-cluster
          command:
            - sh
            - -c
            - |
              saved=/home/p2p/.config/p2p-cluster/identity/trackers.txt
              if [ -s $saved ] && [ "$(stat -c %u $saved)" != "$OWNER" ] && ! grep -qF ".p2p-tracker.$NAMESPACE.svc" $saved; then
                echo "this directory belongs to the release of $(head -n 1 $saved); give each release its own agents.hostPath" >&2
                exit 1
              fi
              for old in /data/store /data/paths /home/p2p/.[!.]*; do
                [ -e "$old" ] || continue
                was=$(stat -c %u "$old")
                [ "$was" = "$OWNER" ] || chown -hR --from="$was" "$OWNER:$GROUP" "$old" || exit
              done
              install -d -o "$OWNER" -g "$GROUP" -m 755 /data /data/paths &&
              install -d -o "$OWNER" -g "$GROUP" -m 700 /home/p2p
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - {name: OWNER, value: "10001"}
            - {name: GROUP, value: "10001"}
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN, DAC_OVERRIDE, FOWNER]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: home, mountPath: /home/p2p}
        # A node uses the join token once. Later this only renews an expired certificate.
        - name: join
          image: p2p-cluster
          command: [p2p-cluster, join]
          env:
            - {name: HOME, value: /home/p2p}
            - name: P2P_HOST_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: P2P_JOIN
              valueFrom: {secretKeyRef: {name: p2p-join-peers, key: line}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: home, mountPath: /home/p2p}
      containers:
        - name: agent
          image: p2p-cluster
          # Store and paths are in one mount, because they share files by hard links. Addresses have
          # brackets, which IPv6 needs and IPv4 may have.
          args:
            - agent
            - --store=/data/store
            - --limit=200G
            - --reserve=20%
            - --reserve-floor=16%
            - --paths=/data/paths
            - --readable-by=all
            - --listen=[$(POD_IP)]:7100
            - --http=[$(POD_IP)]:7180
            - --hf=[$(POD_IP)]:7181
            - --hf-names=team/
          env:
            - {name: HOME, value: /home/p2p}
            - name: P2P_HOST_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: peers, containerPort: 7100}
            - {name: http, containerPort: 7180}
            - {name: hf, containerPort: 7181}
          readinessProbe: # /readyz needs a certificate, which the kubelet lacks
            tcpSocket: {port: hf}
            periodSeconds: 5
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: home, mountPath: /home/p2p}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: data
          hostPath: {path: /var/lib/p2p-cluster/data, type: DirectoryOrCreate}
        - name: home
          hostPath: {path: /var/lib/p2p-cluster/home, type: DirectoryOrCreate}
        - name: tmp
          emptyDir: {}
---
# The Hugging Face mirror of the caller's own node.
apiVersion: v1
kind: Service
metadata:
  name: p2p-hf
spec:
  internalTrafficPolicy: Local
  selector: {app: p2p-agent}
  ports:
    - {name: hf, port: 7181, targetPort: hf}
---
# The mirror asks for no certificate, so only pods of this namespace may reach it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: p2p-agent
spec:
  podSelector:
    matchLabels: {app: p2p-agent}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 7100}, {port: 7180}]
    - ports: [{port: 7181}]
      from: [{podSelector: {}}]
