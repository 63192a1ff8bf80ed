# Pushes a version, and ends when every server runs it. It needs the chart's publisher.enabled.
apiVersion: batch/v1
kind: Job
metadata:
  name: publish
spec:
  backoffLimit: 0 # a retry would release a broken version again
  podFailurePolicy: # after a drain, a new pod goes on waiting for the same release
    rules:
      - action: Ignore
        onPodConditions: [{type: DisruptionTarget, status: "True"}]
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: publish
          image: registry.example.com/p2p-cluster:0.11.0
          # Mount your weights instead of writing these. Placing a name again changes nothing.
          command:
            - sh
            - -ec
            - |
              mkdir /data/weights && echo one > /data/weights/model.bin
              p2p-cluster place team/a@stable --at-once 1
              p2p-cluster push /data/weights --name team/a --tag stable --wait --undo-on-failure
          env:
            - {name: P2P_IDENTITY, value: /identity}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: identity, mountPath: /identity, readOnly: true}
            - {name: data, mountPath: /data}
      volumes:
        - name: identity
          secret: {secretName: p2p-publisher, defaultMode: 0440}
        - name: data
          emptyDir: {}
