{{- $names := concat (list "p2p-join" "p2p-join-peers") (include "p2p.identities" . | fromJson | keys | sortAlpha) }}
{{- range $names }}
# It has no data here: the trackers fill it, and an upgrade leaves their data alone.
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ quote $.Release.Namespace }}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
rules:
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: {{ toJson $names }}
    verbs: [get, patch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-tracker}
subjects:
  - {kind: ServiceAccount, name: p2p-tracker, namespace: {{ quote .Release.Namespace }}}
