# Fetches with an identity from a Secret, for pods that have no lasting disk to join with.
# Join once with a reader's join token, on a host that reaches the trackers:
#   XDG_CONFIG_HOME=$PWD/jobs p2p-cluster join --name jobs - < line
#   kubectl create secret generic p2p-identity --from-file=jobs/p2p-cluster/identity
# Pods keep renewed certificates in their home directory or /tmp, so the Secret works while some pod
# uses it at least monthly. Recreate it within 90 days after 'rotate-ca'. The pods count as one client
# in peers' limits, and are revoked together.
apiVersion: v1
kind: Pod
metadata:
  name: secret-identity
spec:
  restartPolicy: Never
  # With the mode below, fsGroup lets this user read the key. A key that all may read is refused.
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    seccompProfile: {type: RuntimeDefault}
  containers:
    - name: job
      image: registry.example.com/p2p-cluster:0.11.0
      securityContext:
        allowPrivilegeEscalation: false
        capabilities: {drop: [ALL]}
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
