{{- $taken := dict }}
{{- range $component := list "trackers" "agents" (ternary "backup" "" (eq .Values.backup.enabled true)) | compact }}
{{- $account := include "p2p.account" (list $ $component) | fromJson }}
{{- $other := get $taken $account.name }}
{{- if eq $other "trackers" }}
{{- fail (printf "the trackers' account %s may read the cluster's Secrets, so give %s.serviceAccount.name another" $account.name $component) }}
{{- else if $other }}
{{- fail (printf "the backup pod's account %s may read the trackers' Secret, so give the agents another" $account.name) }}
{{- end }}
{{- if $account.name }}{{ $_ := set $taken $account.name $component }}{{ end }}
{{- if $account.create }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ quote $account.name }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ include "p2p.labels" (list $) }}
  {{- with $account.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- end }}
{{- end }}
