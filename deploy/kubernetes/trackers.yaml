# Three trackers, each on a node of its own. docs/fleet/kubernetes.md explains it.
apiVersion: v1
kind: Service
metadata:
  name: p2p-tracker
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
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: p2p-tracker
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: p2p-tracker}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: p2p-tracker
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
    spec:
      # SIGTERM transfers leadership, then the tracker stops.
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: p2p-tracker}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: p2p-tracker}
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
          image: p2p-cluster
          # The first one begins the cluster. The others wait for a join token. Whoever lost
          # its disk joins again, the first one too.
          command:
            - sh
            - -c
            - |
              case $P2P_NODE_ID in *-0) ;; *) until test -s /join/line; do sleep 1; done ;; esac
              if test -s /join/line; then export P2P_NODE_JOIN="$(cat /join/line)"; fi
              case $POD_IP in *:*) any='[::]' ;; *) any=0.0.0.0 ;; esac
              exec p2p-cluster node --listen "$any:7000" --http "$any:7080"
          env:
            - name: P2P_NODE_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: P2P_NODE_DATA_DIR, value: /data/node}
            - {name: P2P_NODE_ADVERTISE, value: "$(P2P_NODE_ID).p2p-tracker.$(NAMESPACE).svc:7000"}
            - {name: P2P_NODE_TRUST, value: cluster} # hosts accept every publisher of the cluster
            - {name: P2P_NODE_LOG_FORMAT, value: json}
          ports:
            - {name: clients, containerPort: 7000}
            - {name: trackers, containerPort: 7001}
            - {name: http, containerPort: 7080}
          startupProbe: # an hour, for the join token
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
          resources:
            requests: {cpu: 250m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: join, mountPath: /join, readOnly: true}
      volumes:
        - name: join
          secret: {secretName: p2p-join, optional: true}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
