# Reads a model that 'p2p-cluster place team/a' has put on its node. It needs no identity, and may
# run as any user. Its namespace must allow hostPath volumes; model-server.yaml uses a claim instead.
apiVersion: v1
kind: Pod
metadata:
  name: placed-model
spec:
  restartPolicy: Never
  securityContext:
    runAsNonRoot: true
    runAsUser: 1000
    runAsGroup: 1000
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: job
      image: docker.io/library/python:3.15-slim
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
      # The path appears once the whole version is there.
      command:
        - sh
        - -c
        - until test -e /p2p/team/a; do sleep 1; done; find -L /p2p/team/a -type f -exec sha256sum {} +
      volumeMounts:
        # The whole directory and no subPath: its relative symlinks change with each version.
        - {name: models, mountPath: /p2p, readOnly: true}
  volumes:
    - name: models
      hostPath: {path: /var/lib/p2p-cluster/data/paths, type: Directory} # the pod waits until the agent has made it
