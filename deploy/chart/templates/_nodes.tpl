{{/* The Services of the agents' servers, as JSON with a list of names for each namespace. */}}
{{- define "p2p.serverServices" -}}
{{- $all := dict }}
{{- $given := list .Values.agents.serverService }}
{{- range .Values.agents.switch }}{{ $given = append $given .serverService }}{{ end }}
{{- range $given | compact | uniq }}
{{- $_ := set $all (dir .) (append (get $all (dir .) | default list) (base .)) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Not empty if the agents ask the Kubernetes API. */}}
{{- define "p2p.agentsAsk" -}}
{{- if or .Values.agents.nodeLabels (include "p2p.serverServices" . | fromJson) }}true{{ end }}
{{- end }}

{{/* A command as a TOML value. Takes the command, and the Service of its servers or nothing. */}}
{{- define "p2p.switchCommand" -}}
{{- $command := first . }}
{{- if and $command (last .) }}
{{- $quoted := replace "'" `'\''` $command }}
{{- $command = printf "exec python3 -m tracker_raft.admin.kubernetes beside-server -- %s '%s'" (last .) $quoted }}
{{- end }}
{{- toJson $command }}
{{- end }}

{{/* A container that writes the agent's labels file. Takes the root, its name and its options. */}}
{{- define "p2p.labelsContainer" -}}
{{- $root := first . -}}
- name: {{ index . 1 }}
  {{- include "p2p.image" $root | nindent 2 }}
  command: [python3, -m, tracker_raft.admin.kubernetes, labels, /labels/node]
  args:
    {{- range slice . 2 }}
    - {{ . }}
    {{- end }}
    {{- range $key, $label := $root.Values.agents.nodeLabels }}
    - --node-label
    - {{ quote $key }}
    - {{ quote $label }}
    {{- end }}
  env:
    - name: P2P_HOST_NAME
      valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
  resources: {{ toJson $root.Values.trackers.keeperResources }}
  securityContext: {{ include "p2p.security" (list $root "agents" "securityContext") }}
  volumeMounts:
    - {name: labels, mountPath: /labels}
{{- end }}
