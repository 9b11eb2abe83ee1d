{{- /* With the default values, this renders packaging/kubernetes.yaml. packaging/check-containers compares the two. */}}
{{- $name := .Release.Name }}
{{- $members := int .Values.members }}
{{- $scheme := ternary "http" "https" (empty .Values.tlsSecret) }}
{{- $domain := printf "%s-members.$(NAMESPACE)" $name }}
{{- $peers := list }}
{{- range until $members }}
{{- $peers = append $peers (printf "%s-%d=%s://%s-%d.%s:2380" $name . $scheme $name . $domain) }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $initial := printf "--initial-cluster=%s" (join "," $peers) }}
{{- if not (has $initial (first .spec.template.spec.containers).args) }}
{{- fail "an upgrade cannot change members, or turn tlsSecret on or off: the members' peer URLs are stored in the cluster. Install a new release and move the data to it" }}
{{- end }}
{{- end }}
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
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: { app: {{ $name | quote }} }
spec:
  serviceName: {{ $name }}-members
  replicas: {{ $members }}
  # No member becomes ready until a quorum is running, so start them all at once.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app: {{ $name | quote }} }
  template:
    metadata:
      labels: { app: {{ $name | quote }} }
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "2381"
    spec:
      # Service links would inject BATON_* variables, which batond reads as flags.
      enableServiceLinks: false
      {{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      {{- if .Values.onePerNode }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app: {{ $name | quote }} }
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: batond
          image: {{ required "image is required: build it from packaging/Containerfile, push it to your registry, and pass --set image=NAME:TAG" .Values.image | quote }}
          env:
            - { name: NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
          args:
            - --name=$(NAME)
            - --data-dir=/var/lib/baton/data
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --advertise-client-urls={{ $scheme }}://$(NAME).{{ $domain }}:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --initial-advertise-peer-urls={{ $scheme }}://$(NAME).{{ $domain }}:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --initial-cluster-token={{ $name }}-$(NAMESPACE)
            - --initial-cluster={{ join "," $peers }}
            {{- if .Values.tlsSecret }}
            {{- range list "" "peer-" }}
            - --{{ . }}cert-file=/etc/baton/tls/tls.crt
            - --{{ . }}key-file=/etc/baton/tls/tls.key
            - --{{ . }}trusted-ca-file=/etc/baton/tls/ca.crt
            - --{{ . }}client-cert-auth
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # The first start blocks until a quorum is running.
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
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
      {{- with .Values.tlsSecret }}
            - { name: tls, mountPath: /etc/baton/tls, readOnly: true }
      volumes:
        - name: tls
          secret: { secretName: {{ quote . }} }
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ quote .Values.storage.size }} }
