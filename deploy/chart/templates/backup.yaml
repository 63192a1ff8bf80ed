{{- $restore := .Values.restore | default dict }}
{{- if and $restore.from (not .Values.backup.enabled) }}
{{- fail "restore.from reads the claim p2p-backups, so set backup.enabled too" }}
{{- else if ne (empty $restore.from) (empty $restore.cluster) }}
{{- fail "set both restore.from (latest, or a file's name) and restore.cluster (a new name, such as p2p-b), or neither" }}
{{- else if eq ($restore.cluster | default "") "p2p" }}
{{- fail "p2p is the name of the first cluster, so give restore.cluster another, such as p2p-b" }}
{{- end }}
{{- if .Values.backup.enabled }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: p2p-backup
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [p2p-join], verbs: [get, patch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: p2p-backup
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-backup}
subjects:
  - {kind: ServiceAccount, name: {{ include "p2p.accountName" (list . "backup") | quote }}, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: p2p-backups
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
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
  labels: {{ include "p2p.workloadLabels" (list $ "p2p-backup") }}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: p2p-backup}
  template:
    metadata:
      labels: {{ include "p2p.workloadLabels" (list . "p2p-backup" .Values.backup.podLabels) }}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "backup") (.Values.backup.podAnnotations | default dict) | toJson }}
    spec:
      serviceAccountName: {{ include "p2p.accountName" (list . "backup") | quote }}
      automountServiceAccountToken: true
      enableServiceLinks: false
      {{- include "p2p.scheduling" (list . .Values.trackers) | indent 6 }}
      {{- with (.Values.trackers.affinity | default dict).nodeAffinity }}
      affinity: {nodeAffinity: {{ toJson . }}}
      {{- end }}
      securityContext: {{ include "p2p.security" (list . "trackers" "podSecurityContext") }}
      containers:
        - name: backup
          {{- include "p2p.image" . | nindent 10 }}
          # The pod must start while its Secrets are empty, because a restore comes before them.
          command: [python3, -m, tracker_raft.admin.kubernetes, mounted, --file=/identity/certificate.pem, --file=/authorities/cluster.authorities, --]
          args:
            - backup
            - /data/backups
            - --every={{ .Values.backup.every }}
            - --keep={{ int .Values.backup.keep }}
            - --authorities-from=/authorities/cluster.authorities
          env:
            - {name: P2P_IDENTITY, value: /identity}
          resources: {{ toJson .Values.backup.resources }}
          securityContext: {{ include "p2p.security" (list . "trackers" "securityContext") }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: identity, mountPath: /identity, readOnly: true}
            - {name: authorities, mountPath: /authorities, readOnly: true}
            {{- include "p2p.items" .Values.backup.extraVolumeMounts | indent 12 }}
        - name: restore
          {{- include "p2p.image" . | nindent 10 }}
          command: [python3, -m, tracker_raft.admin.kubernetes, restore]
          args:
            - /data/backups
            {{- if $restore.from }}
            - {{ printf "--from=%s" $restore.from | quote }}
            - {{ printf "--cluster=%s" $restore.cluster | quote }}
            {{- if $restore.newAuthorities }}
            - --new-authorities
            {{- end }}
            {{- end }}
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
          ports:
            - {name: restore, containerPort: 7002}
          resources: {{ toJson .Values.backup.resources }}
          securityContext: {{ include "p2p.security" (list . "trackers" "securityContext") }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: restore-tmp, mountPath: /tmp}
            {{- include "p2p.items" .Values.backup.extraVolumeMounts | indent 12 }}
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: p2p-backups}
        - name: identity
          secret:
            secretName: p2p-backup
            defaultMode: 288 # 0440
        - name: authorities
          secret:
            secretName: p2p-authorities
            defaultMode: 288 # 0440
        - name: restore-tmp # private keys pass through it
          emptyDir: {medium: Memory, sizeLimit: 8Mi}
        {{- include "p2p.items" .Values.backup.extraVolumes | indent 8 }}
{{- end }}
