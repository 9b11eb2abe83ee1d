# A cluster of three members: kubectl apply -f packaging/kubernetes.yaml
#
# Clients in the cluster connect to http://baton.NAMESPACE:2379. TLS and authentication are off, so restrict access
# with a NetworkPolicy, or enable them as described in docs/security.md.
#
# The membership is static: a pod that loses its volume needs `batonctl member replace`. If all three
# lose theirs, they form a new, empty cluster. The Helm chart prevents both, so prefer it in
# production: see docs/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: baton
  labels: { app: baton }
spec:
  selector: { app: baton }
  ports:
    - { name: client, port: 2379 }
---
# Gives each member a stable DNS name. Peers must resolve each other before they become ready.
apiVersion: v1
kind: Service
metadata:
  name: baton-members
  labels: { app: baton }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: baton }
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
    - { name: metrics, port: 2381 }
---
# Evict at most one member at a time, to preserve quorum.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: baton
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: baton }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: baton
  labels: { app: baton }
spec:
  serviceName: baton-members
  replicas: 3
  # A new cluster needs all of its members, and a restart needs a quorum, so start them at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: baton }
  template:
    metadata:
      labels: { app: baton }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2381"
    spec:
      # Service links would inject BATON_* variables, which batond reads as flags.
      enableServiceLinks: false
      # One member per node, so that a node failure costs one member. Remove this to test on a single node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: baton }
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: baton }
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: batond
          # Build this image from packaging/Containerfile and push it to your registry.
          image: baton:0.2.0
          env:
            - { name: NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          args:
            - --name=$(NAME)
            - --data-dir=/var/lib/baton/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(NAME).baton-members.$(NAMESPACE):2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(NAME).baton-members.$(NAMESPACE):2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster-token=baton-$(NAMESPACE)
            - --initial-cluster=baton-0=http://baton-0.baton-members.$(NAMESPACE):2380,baton-1=http://baton-1.baton-members.$(NAMESPACE):2380,baton-2=http://baton-2.baton-members.$(NAMESPACE):2380
            # A fifth of the volume.
            - --quota-backend-bytes=1717986918
            - --auto-compaction-retention=24h
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # The first start blocks until all members are running.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            # The member sizes its history, buffers and largest response by the memory limit. Keep it at least as large as
            # the storage quota. 2Gi holds about two million keys; the minimum is 256Mi.
            requests: { cpu: 250m, memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 8Gi }
