{{- range $namespace, $services := include "p2p.serverServices" . | fromJson }}
---
# Lets each agent see whether its node has a server.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: p2p-agent.{{ $.Release.Namespace }}
  namespace: {{ quote $namespace }}
  labels: {{ include "p2p.labels" (list $) }}
rules:
  - {apiGroups: [""], resources: [services], resourceNames: {{ toJson $services }}, verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: p2p-agent.{{ $.Release.Namespace }}
  namespace: {{ quote $namespace }}
  labels: {{ include "p2p.labels" (list $) }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: p2p-agent.{{ $.Release.Namespace }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "p2p.accountName" (list $ "agents") | quote }}, namespace: {{ quote $.Release.Namespace }}}
{{- end }}
