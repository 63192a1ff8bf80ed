{{- /* Refuses usual values that Kubernetes would refuse halfway, or that would have no effect. */}}
{{- if eq (toString .Values.enabled) "false" }}
{{- fail (printf "enabled is false, which only a parent chart can act on: give its dependency 'condition: %s.enabled'" .Chart.Name) }}
{{- end }}

{{- range $component, $own := dict "trackers" (list "data" "tmp") "agents" (list "data" "home" "tmp" "settings" "labels") "backup" (list "data" "identity") }}
{{- $values := get $.Values $component }}
{{- $names := $own }}
{{- range $values.extraVolumes }}
{{- if has .name $names }}
{{- fail (printf "the pod already has a volume %s, so rename it in %s.extraVolumes" .name $component) }}
{{- end }}
{{- $names = append $names .name }}
{{- end }}
{{- range $values.extraVolumeMounts }}
{{- if not (has .name $names) }}
{{- fail (printf "%s.extraVolumeMounts names the volume %s, so add it to %s.extraVolumes" $component .name $component) }}
{{- end }}
{{- end }}
{{- end }}

{{- range .Values.trackers.env }}
{{- if has .name (list "NAMESPACE" "POD_IP" "P2P_NODE_ID" "P2P_NODE_DATA_DIR" "P2P_NODE_ADVERTISE" "P2P_NODE_TRUST") }}
{{- fail (printf "the chart sets %s itself, so remove it from trackers.env" .name) }}
{{- end }}
{{- end }}

{{- /* A tracker refuses another user's files. 'helm template' sees no cluster, and skips this. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "p2p-tracker" }}
{{- $pod := .spec.template.spec }}
{{- $before := dig "securityContext" "runAsUser" (dig "securityContext" "runAsUser" 10001 $pod) (first $pod.containers) | int64 | toString }}
{{- if and (dig "status" "readyReplicas" 0 .) (ne $before (include "p2p.runAs" (list $ "trackers" "runAsUser"))) }}
{{- fail (printf "the trackers' files belong to user %s, so keep their runAsUser; or scale them to 0 and chown their volumes first" $before) }}
{{- end }}
{{- end }}
