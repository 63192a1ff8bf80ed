{{- if .Values.backup.enabled }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: p2p-backups
  namespace: {{ quote .Release.Namespace }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.backup.storage }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: p2p-backup
  namespace: {{ quote .Release.Namespace }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: p2p-backup}
  template:
    metadata:
      labels: {app: p2p-backup}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- include "p2p.scheduling" (list . .Values.trackers) | indent 6 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: backup
          {{- include "p2p.image" . | nindent 10 }}
          args: [backup, /data/backups, "--every={{ .Values.backup.every }}", "--keep={{ int .Values.backup.keep }}"]
          env:
            - {name: P2P_IDENTITY, value: /identity}
          resources: {{ toJson .Values.backup.resources }}
          securityContext:
            {{- include "p2p.confined" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: identity, mountPath: /identity, readOnly: true}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: p2p-backups}
        - name: identity
          secret:
            secretName: p2p-backup
            defaultMode: 288 # 0440
            # With a list, the kubelet waits until the trackers have written these.
            items:
              {{- range list "key.pem" "certificate.pem" "trackers.pem" "clients.pem" "trackers.txt" "former.txt" }}
              - {key: {{ . }}, path: {{ . }}}
              {{- end }}
{{- end }}
