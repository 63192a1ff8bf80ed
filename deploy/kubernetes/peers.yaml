# Instead of agents.yaml, a peer on each node: it fetches team/a and each new version of it,
# and serves them. Pods of the same node mount /var/lib/p2p-peer/files, and never its parent, which
# has the private key. Name your image here, or list this file in kustomization.yaml.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: p2p-peer
spec:
  selector:
    matchLabels: {app: p2p-peer}
  template:
    metadata:
      labels: {app: p2p-peer}
    spec:
      terminationGracePeriodSeconds: 10
      automountServiceAccountToken: false
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: directory
          image: registry.example.com/p2p-cluster:0.11.0
          # Releases before 0.3.0 kept the key among the files.
          command:
            - sh
            - -c
            - |
              if test -d /data/files/.home; then mv -T /data/files/.home /data/home || exit; fi
              install -d -o 10001 -g 10001 /data/files &&
              install -d -o 10001 -g 10001 -m 700 /data/home
          securityContext: {runAsUser: 0}
          volumeMounts:
            - {name: data, mountPath: /data}
      containers:
        - name: peer
          image: registry.example.com/p2p-cluster:0.11.0
          # Joining again only renews an expired certificate.
          command:
            - sh
            - -c
            - p2p-cluster join && exec p2p-cluster follow team/a --seed --output /data/files/a
          env:
            - {name: HOME, value: /data/home}
            - name: P2P_HOST_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
            - name: P2P_JOIN
              valueFrom: {secretKeyRef: {name: p2p-join-peers, key: line}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: P2P_LISTEN, value: "[$(POD_IP)]:7100"}
          ports:
            - {name: peers, containerPort: 7100}
          resources:
            requests: {cpu: 100m, memory: 128Mi}
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          hostPath: {path: /var/lib/p2p-peer, type: DirectoryOrCreate}
