# Fetches with an identity from a Secret, for pods that have no lasting disk to join with.
apiVersion: v1
kind: Pod
metadata:
  name: secret-identity
spec:
  restartPolicy: Never
  # With the mode below, fsGroup lets this user read the key. A key that all may read is refused.
  securityContext: {runAsNonRoot: true, runAsUser: 10001, runAsGroup: 10001, fsGroup: 10001}
  containers:
    - name: job
      image: registry.example.com/p2p-cluster:0.5.0
      args: [get, team/a, --output, /data/a]
      env:
        - {name: P2P_IDENTITY, value: /identity}
      volumeMounts:
        - {name: identity, mountPath: /identity, readOnly: true}
        - {name: data, mountPath: /data}
  volumes:
    - name: identity
      secret: {secretName: p2p-identity, defaultMode: 0440}
    - name: data
      emptyDir: {}
