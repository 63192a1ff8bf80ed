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
          image: registry.example.com/p2p-cluster:0.6.0
          command: [python3, /usr/local/bin/example_server.py, /p2p/team/a@stable/model.bin, 0.0.0.0]
          ports:
            - {name: http, containerPort: 8000}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            # The whole directory and no subPath: its links are relative, and change with each version.
            - {name: models, mountPath: /p2p, readOnly: true}
      volumes:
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
