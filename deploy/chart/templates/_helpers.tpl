{{- define "p2p.tag" -}}
{{- $tag := .Values.image.tag | default .Chart.AppVersion -}}
{{- /* Helm reads a number in a file as a float, and would print a long one with an exponent. */ -}}
{{- if kindIs "float64" $tag }}{{ $tag = int64 $tag }}{{ end -}}
{{ $tag }}
{{- end }}

{{- define "p2p.image" -}}
{{- $image := printf "%s:%s" .Values.image.repository (include "p2p.tag" .) -}}
{{- with .Values.image.digest }}{{ $image = printf "%s@%s" $.Values.image.repository . }}{{ end -}}
image: {{ quote $image }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{/* What follows a pod's name in its DNS name. */}}
{{- define "p2p.domain" -}}
p2p-tracker.$(NAMESPACE).svc{{ with .Values.clusterDomain }}.{{ . }}{{ end }}
{{- end }}

{{- define "p2p.trackerHosts" -}}
{{- range until 3 }}
- p2p-tracker-{{ . }}.{{ include "p2p.domain" $ }}
{{- end }}
{{- end }}

{{- define "p2p.trackerEnv" -}}
- name: P2P_NODE_ID
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: NAMESPACE
  valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- {name: P2P_NODE_DATA_DIR, value: /data/node}
{{- end }}

{{/* The role of each identity that the trackers keep, by the name of its Secret. */}}
{{- define "p2p.identities" -}}
{{- $all := dict }}
{{- if .Values.publisher.enabled }}{{ $_ := set $all "p2p-publisher" "publisher" }}{{ end }}
{{- if .Values.backup.enabled }}{{ $_ := set $all "p2p-backup" "operator" }}{{ end }}
{{- if or .Values.metrics.enabled .Values.metrics.podMonitors.enabled }}{{ $_ := set $all "p2p-metrics" "reader" }}{{ end }}
{{- toJson $all }}
{{- end }}

{{/* The values of the mirror of images; empty if it is off. */}}
{{- define "p2p.oci" -}}
{{- $oci := .Values.gateways.oci | default dict }}
{{- toJson (ternary $oci dict (eq $oci.enabled true)) }}
{{- end }}

{{/* The port of each gateway for pods that is turned on. */}}
{{- define "p2p.gateways" -}}
{{- $all := dict }}
{{- if .Values.gateways.hf.enabled }}{{ $_ := set $all "hf" "7181" }}{{ end }}
{{- if .Values.gateways.s3.enabled }}{{ $_ := set $all "s3" "7182" }}{{ end }}
{{- toJson $all }}
{{- end }}

{{/* Takes the root, and the values of trackers or agents. */}}
{{- define "p2p.scheduling" -}}
{{- $root := first . }}{{ $own := last . }}
{{- $secrets := $root.Values.image.pullSecrets | default list }}
{{- range ($root.Values.global | default dict).imagePullSecrets }}
{{- $secrets = append $secrets (kindIs "map" . | ternary . (dict "name" .)).name }}
{{- end }}
{{- with uniq $secrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- with $own.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with $own.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- with $own.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{/* The agents' p2p.toml; empty if they need none. JSON's strings are valid in TOML. */}}
{{- define "p2p.settings" -}}
{{- with .Values.agents.onSwitch }}
on_switch = {{ include "p2p.switchCommand" (list . $.Values.agents.serverService) }}
{{- end }}
{{- with .Values.agents.switchTimeout }}
switch_timeout = {{ toJson . }}
{{- end }}
{{- range $name, $switch := .Values.agents.switch }}
[switch.{{ toJson $name }}]
{{- if hasKey $switch "command" }}
command = {{ include "p2p.switchCommand" (list $switch.command $switch.serverService) }}
{{- end }}
{{- if hasKey $switch "timeout" }}
timeout = {{ toJson $switch.timeout }}
{{- end }}
{{- end }}
{{- end }}
