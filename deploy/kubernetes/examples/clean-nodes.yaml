# Deletes the store and the key on every node. Apply it only after uninstalling, and delete it
# before you install again. Change the path if you have changed the chart's agents.hostPath.
# It refuses a directory of a release in another namespace.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-clean
spec:
  selector:
    matchLabels: {app: p2p-clean}
  template:
    metadata:
      labels: {app: p2p-clean}
    spec:
      terminationGracePeriodSeconds: 0
      automountServiceAccountToken: false
      tolerations: [{operator: Exists}]
      affinity:
        podAntiAffinity: # it waits until the node's agent has ended
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: p2p-agent}
      initContainers:
        - name: clean
          image: registry.example.com/p2p-cluster:0.11.0
          command:
            - sh
            - -c
            - |
              saved=/node/home/.config/p2p-cluster/identity/trackers.txt
              if [ -s $saved ] && ! grep -qF ".p2p-tracker.$NAMESPACE.svc" $saved; then
                echo "this directory belongs to the release of $(head -n 1 $saved); use its namespace, or another path" >&2
                exit 1
              fi
              rm -rf /node/data /node/home
          env:
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE, FOWNER]}
          volumeMounts:
            - {name: node, mountPath: /node}
      containers:
        - name: done
          image: registry.example.com/p2p-cluster:0.11.0
          command: [sleep, infinity]
      volumes:
        - name: node
          hostPath: {path: /var/lib/p2p-cluster, type: DirectoryOrCreate}
