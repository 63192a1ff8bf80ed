{{- $names := concat (list "p2p-join" "p2p-join-peers") (include "p2p.identities" . | fromJson | keys | sortAlpha) }}
{{- if .Values.backup.enabled }}{{ $names = append $names "p2p-authorities" }}{{ end }}
{{- range $names }}
# It has no data here: the trackers fill it, and an upgrade leaves their data alone.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
---
{{- end }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $names }}
    verbs: [get, patch]
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [p2p-tracker], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-tracker}
subjects:
  - {kind: ServiceAccount, name: {{ include "p2p.accountName" (list . "trackers") | quote }}, namespace: {{ quote .Release.Namespace }}}
