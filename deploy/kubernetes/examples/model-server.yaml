# A model server on each node, in a namespace whose Pod Security is "restricted".
# deploy/switch/example_server.py stands in for yours.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: model
spec:
  selector:
    matchLabels: {app: model}
  template:
    metadata:
      labels: {app: model}
    spec:
      terminationGracePeriodSeconds: 1
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: server
          image: registry.example.com/p2p-cluster:0.11.0
          # The symlink appears in this node's turn. A server that exits without it would make that
          # turn wait for the kubelet's back-off, up to five minutes.
          command:
            - sh
            - -c
            - |
              until test -e /data/paths/team/a@stable; do sleep 1; done
              exec example_server.py /data/paths/team/a@stable/model.bin 0.0.0.0
          ports:
            - {name: http, containerPort: 8000}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            # Only this stand-in needs it, because its image closes /data to other users.
            - {name: data, mountPath: /data}
            # The whole directory and no subPath: its relative symlinks change with each version.
            # The agent has it at this path too, so P2P_SWITCH_PATH holds in both pods.
            - {name: models, mountPath: /data/paths, readOnly: true}
      volumes:
        - name: data
          emptyDir: {}
        - name: models
          persistentVolumeClaim: {claimName: p2p-models, readOnly: true}
---
# It leads each agent to the server of its own node, even while that has no working model.
apiVersion: v1
kind: Service
metadata:
  name: model
spec:
  internalTrafficPolicy: Local
  publishNotReadyAddresses: true
  selector: {app: model}
  ports:
    - {name: http, port: 8000}
