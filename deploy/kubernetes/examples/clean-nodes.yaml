# Deletes the store and the key on every node. Apply it only after uninstalling, and delete it
# before you install again. Change the path if you have changed the chart's agents.hostPath.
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
          image: registry.example.com/p2p-cluster:0.6.0
          command: [rm, -rf, /node/data, /node/home]
          securityContext:
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE, FOWNER]}
          volumeMounts:
            - {name: node, mountPath: /node}
      containers:
        - name: done
          image: registry.example.com/p2p-cluster:0.6.0
          command: [sleep, infinity]
      volumes:
        - name: node
          hostPath: {path: /var/lib/p2p-cluster, type: DirectoryOrCreate}
