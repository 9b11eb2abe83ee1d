{{- /* Fields that all pods share. */}}
{{- define "baton.pod" -}}
# Service links would inject BATON_* variables, which batond reads as flags.
enableServiceLinks: false
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- end }}

{{- /* Start of the pod template of a Job. The label `app` would add the pod to the Services. */}}
{{- define "baton.jobPod" -}}
metadata:
  labels: { baton/client-of: {{ quote .Release.Name }} }
spec:
  restartPolicy: Never
  {{- include "baton.pod" . | nindent 2 }}
{{- end }}

{{- /* Fields that all containers share. Arguments: image, resources. */}}
{{- define "baton.container" -}}
image: {{ required "image is required: build it from packaging/Containerfile, push it to your registry, and pass --set image=NAME:TAG" (first .) | quote }}
resources: {{ last . | default dict | toJson }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- /* Quotes a container's argument. Kubernetes would otherwise expand $(NAME) and $$ in it. */}}
{{- define "baton.literal" }}{{ replace "$" "$$" . | quote }}{{ end }}

{{- /* Flags that the members share with `batond init`. Arguments: root context, state. */}}
{{- define "baton.peerFlags" }}
{{- $release := (first .).Release }}
{{- $state := last . }}
{{- if $state.peerSecret -}}
- --peer-cert-file=/etc/baton/{{ $state.peerVolume }}/tls.crt
- --peer-key-file=/etc/baton/{{ $state.peerVolume }}/tls.key
- --peer-trusted-ca-file=/etc/baton/{{ $state.peerVolume }}/ca.crt
- --peer-client-cert-auth
{{- if or $state.autopilot $state.ownPeerCa }}
# Only the members' certificate identifies a peer, even if its CA also signs clients. The init Job's address has no DNS name.
- --peer-cert-allowed-hostname={{ $release.Name }}-0.{{ $release.Name }}-members.{{ $release.Namespace }}
- --peer-skip-client-san-verification
{{- end }}
{{- end }}
{{- if $state.autopilot }}
- --autopilot
{{- if not $state.peerSecret }}
- --autopilot-insecure
{{- end }}
{{- end }}
{{- end }}

{{- /* Environment variables that authenticate batonctl. Arguments: root context, state, user. */}}
{{- define "baton.credentials" }}
{{- $state := index . 1 }}
{{- if (first .).Values.tlsSecret -}}
- { name: BATONCTL_CACERT, value: /etc/baton/tls/ca.crt }
{{- if $state.clientCertAuth }}
- { name: BATONCTL_CERT, value: /etc/baton/tls/tls.crt }
- { name: BATONCTL_KEY, value: /etc/baton/tls/tls.key }
{{- end }}
{{- end }}
{{- with get $state.users (last .) }}
- { name: BATONCTL_USER, value: {{ last $ }} }
- { name: BATONCTL_PASSWORD, valueFrom: { secretKeyRef: { name: {{ quote .secret }}, key: password } } }
{{- end }}
{{- end }}

{{- /* Environment variables that connect batonctl to the Service. Arguments: root context, state, user. */}}
{{- define "baton.clientEnv" }}
{{- $release := (first .).Release -}}
- { name: BATONCTL_ENDPOINTS, value: "{{ (index . 1).clientScheme }}://{{ $release.Name }}.{{ $release.Namespace }}:2379" }
- { name: BATONCTL_DIAL_TIMEOUT, value: 20s }
- { name: BATONCTL_COMMAND_TIMEOUT, value: 30s }
{{ include "baton.credentials" . }}
{{- end }}

{{- /* Volumes and their mounts, for a map from directories in /etc/baton to Secret names. Both skip empty names. */}}
{{- define "baton.secretVolumes" }}
{{- range $directory, $secret := . }}{{ if $secret }}
- { name: {{ $directory }}, secret: { secretName: {{ quote $secret }} } }
{{- end }}{{ end }}
{{- end }}
{{- define "baton.secretMounts" }}
{{- range $directory, $secret := . }}{{ if $secret }}
- { name: {{ $directory }}, mountPath: /etc/baton/{{ $directory }}, readOnly: true }
{{- end }}{{ end }}
{{- end }}

{{- /* Spec of a PersistentVolumeClaim, for a `storage` value. */}}
{{- define "baton.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ quote .size }} }
{{- end }}

{{- /* Annotations that keep a volume once the chart no longer renders its claim. */}}
{{- define "baton.keep" -}}
helm.sh/resource-policy: keep
argocd.argoproj.io/sync-options: Prune=false
argocd.argoproj.io/compare-options: IgnoreExtraneous
{{- end }}
