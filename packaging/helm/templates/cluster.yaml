{{- /* With autopilot.enabled=false, this renders packaging/kubernetes.yaml. The chart's tests compare the two. */}}
{{- $name := .Release.Name }}
{{- $state := include "baton.state" . | fromJson }}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: { app: {{ $name | quote }} }
spec:
  selector: { app: {{ $name | quote }} }
  ports:
    - { name: client, port: 2379 }
---
# Gives each member a stable DNS name. Peers must resolve each other before they become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-members
  labels: { app: {{ $name | quote }} }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app: {{ $name | quote }} }
  ports:
    - { name: client, port: 2379 }
    - { name: peer, port: 2380 }
    - { name: metrics, port: 2381 }
---
# Evict at most one member at a time, to preserve quorum. A single member stays evictable, so that it cannot block a node drain.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: {{ $name | quote }} }
{{- if $state.autopilot }}
---
# These settings are outside the pod template, so that scaling restarts no member.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-members
  labels: { app: {{ $name | quote }} }
data:
  BATON_EXPECTED_SIZE: {{ quote .Values.members }}
  BATON_JOIN: {{ quote $state.join }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: { app: {{ $name | quote }} }
  annotations: { baton/template-hash: {{ include "baton.templateHash" . | quote }} }
spec:
  serviceName: {{ $name }}-members
  replicas: {{ ternary 0 (int .Values.members) $state.restoring }}
  # A new cluster needs all of its members, and a restart needs a quorum, so start them at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: {{ $name | quote }} }
  template: {{- include "baton.memberPod" . }}
  volumeClaimTemplates:
    - metadata:
        name: data
        {{- if $state.ownPeerCa }}
        # Immutable, so Kubernetes refuses to apply this manifest to a cluster whose peers use plain HTTP or tlsSecret.
        labels: { baton/peer-ca: generated }
        {{- end }}
      spec: {{ include "baton.claim" .Values.storage | nindent 8 }}

{{- /* Identifies the pod template. The installed one is not comparable, because Kubernetes adds defaults to it. */}}
{{- define "baton.templateHash" }}{{ include "baton.memberPod" . | fromYaml | toJson | sha256sum }}{{ end }}

{{- define "baton.memberPod" }}
{{- $name := .Release.Name }}
{{- $state := include "baton.state" . | fromJson }}
{{- $domain := printf "%s-members.$(NAMESPACE)" $name }}
    metadata:
      labels: { app: {{ $name | quote }} }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2381"
    spec:
      {{- include "baton.pod" . | nindent 6 }}
      {{- if .Values.onePerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: {{ $name | quote }} }
      {{- end }}
      {{- with get (dict "preferred" "ScheduleAnyway" "required" "DoNotSchedule") (default "none" .Values.zoneSpread) }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ . }}
          labelSelector:
            matchLabels: { app: {{ $name | quote }} }
      {{- end }}
      {{- if $state.autopilot }}
      # A member with many clients moves them to the other members first.
      terminationGracePeriodSeconds: 90
      {{- end }}
      containers:
        - name: batond
          {{- include "baton.container" (list .Values.image .Values.resources) | nindent 10 }}
          env:
            - { name: NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          {{- if $state.autopilot }}
            {{- /* For `kubectl exec POD -- batonctl`. */}}
            {{- if .Values.tlsSecret }}
            - { name: BATONCTL_ENDPOINTS, value: "https://$(NAME).{{ $domain }}:2379" }
            {{- end }}
            {{- include "baton.credentials" (list . $state "root") | nindent 12 }}
          envFrom:
            - configMapRef: { name: {{ $name }}-members }
          {{- end }}
          args:
            - --name=$(NAME)
            - --data-dir=/var/lib/baton/data
            - --listen-client-urls={{ $state.clientScheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $state.clientScheme }}://$(NAME).{{ $domain }}:2379
            - --listen-peer-urls={{ $state.peerScheme }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $state.peerScheme }}://$(NAME).{{ $domain }}:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster-token={{ $name }}-$(NAMESPACE)
            {{- if not $state.autopilot }}
            - --initial-cluster={{ $state.initialCluster }}
            {{- end }}
            {{- if .Values.tlsSecret }}
            - --cert-file=/etc/baton/tls/tls.crt
            - --key-file=/etc/baton/tls/tls.key
            {{- if $state.clientCertAuth }}
            - --trusted-ca-file=/etc/baton/tls/ca.crt
            - --client-cert-auth
            {{- end }}
            {{- end }}
            {{- include "baton.peerFlags" (list . $state) | nindent 12 }}
            {{- if $state.users }}
            - --initial-root-password-file=/etc/baton/root/password
            {{- end }}
            {{- /* A fifth of the default volume, whose size is immutable. An installed release keeps its quota. extraArgs overrides it. */}}
            {{- $quota := "--quota-backend-bytes=1717986918" }}
            {{- if and (eq .Values.storage.size "8Gi") (or (not $state.installedFlags) (has $quota $state.installedFlags)) }}
            - {{ $quota }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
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
          {{- $secrets := dict "tls" .Values.tlsSecret $state.peerVolume $state.peerSecret "root" (dig "root" "secret" "" $state.users) }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
            {{- include "baton.secretMounts" $secrets | nindent 12 }}
      {{- with include "baton.secretVolumes" $secrets }}
      volumes: {{ nindent 8 . }}
      {{- end }}
{{- end }}
