apiVersion: v1
kind: Service
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
  labels: {app: p2p-tracker}
spec:
  clusterIP: None
  # Trackers find each other by name before they are ready.
  publishNotReadyAddresses: true
  selector: {app: p2p-tracker}
  ports:
    - {name: clients, port: 7000}
    - {name: trackers, port: 7001}
    - {name: http, port: 7080}
{{- if .Values.external.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: p2p-tracker-external
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.external.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.external.type }}
  selector: {app: p2p-tracker}
  ports:
    - name: clients
      port: 7000
      {{- with .Values.external.nodePort }}
      nodePort: {{ . }}
      {{- end }}
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: p2p-tracker}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: p2p-tracker
  namespace: {{ quote .Release.Namespace }}
spec:
  serviceName: p2p-tracker
  replicas: 3
  # All at once: after a power failure none is ready before a majority runs. Upgrades still replace
  # one after the other, and wait until it is ready.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: p2p-tracker}
  template:
    metadata:
      labels: {app: p2p-tracker}
      annotations: {{ merge (dict "kubectl.kubernetes.io/default-container" "tracker") (.Values.trackers.podAnnotations | default dict) | toJson }}
    spec:
      # SIGTERM transfers leadership, then the tracker stops.
      terminationGracePeriodSeconds: 30
      serviceAccountName: p2p-tracker
      automountServiceAccountToken: true
      {{- include "p2p.scheduling" (list . .Values.trackers) | indent 6 }}
      {{- if not .Values.singleNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: p2p-tracker}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Not each time: it would open the private keys to the group.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: tracker
          {{- include "p2p.image" . | nindent 10 }}
          command:
            - python3
            - -m
            - tracker_raft.admin.kubernetes
            - tracker
            {{- include "p2p.trackerHosts" . | indent 12 }}
          env:
            {{- include "p2p.trackerEnv" . | nindent 12 }}
            - {name: P2P_NODE_ADVERTISE, value: "$(P2P_NODE_ID).{{ include "p2p.domain" . }}:7000"}
            - {name: P2P_NODE_TRUST, value: {{ .Values.trust }}}
            - {name: P2P_NODE_LOG_FORMAT, value: json}
          ports:
            - {name: clients, containerPort: 7000}
            - {name: trackers, containerPort: 7001}
            - {name: http, containerPort: 7080}
          startupProbe: # an hour, for the line to join with
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /livez, port: http, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http, scheme: HTTPS}
            periodSeconds: 5
            timeoutSeconds: 3
          resources: {{ toJson .Values.trackers.resources }}
          securityContext:
            {{- include "p2p.confined" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
        - name: keeper
          {{- include "p2p.image" . | nindent 10 }}
          command:
            - python3
            - -m
            - tracker_raft.admin.kubernetes
            - keeper
            {{- range $secret, $role := include "p2p.identities" . | fromJson }}
            - --identity
            - {{ $secret }}
            - {{ $role }}
            {{- end }}
            {{- include "p2p.trackerHosts" . | indent 12 }}
          env:
            {{- include "p2p.trackerEnv" . | nindent 12 }}
          resources: {{ toJson .Values.trackers.keeperResources }}
          securityContext:
            {{- include "p2p.confined" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp # private keys pass through it
          emptyDir: {medium: Memory, sizeLimit: 8Mi}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.trackers.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.trackers.storage }}}
