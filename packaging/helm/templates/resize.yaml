{{- /*
Sets the expected size before Kubernetes stops surplus pods, so that they leave the cluster as they stop. An upgrade that keeps the
size skips the hook, and therefore works without quorum. A rollback runs the hook of its target revision. A restored cluster has the
size of its source, and is resized once its members have started.
*/}}
{{- $state := include "baton.state" . | fromJson }}
{{- if and $state.autopilot (not $state.restoring) }}
{{- $size := toString .Values.members }}
{{- $oldSize := lookup "v1" "ConfigMap" .Release.Namespace (print .Release.Name "-members") | dig "data" "BATON_EXPECTED_SIZE" $size }}
{{- $mayChange := or (not $state.installedFlags) (and $state.installedReplicas (ne $size $oldSize)) }}
{{- /* Argo CD runs its hooks in every sync, even in one that must start or repair the members. */}}
{{- $preSync := and .Release.IsInstall (not (.Values.autopilot).init) }}
{{- $secrets := dict "tls" .Values.tlsSecret }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-resize
  annotations:
    helm.sh/hook: {{ if $mayChange }}pre-upgrade,{{ else if not $state.installedReplicas }}post-upgrade,{{ end }}pre-rollback
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    argocd.argoproj.io/hook: {{ if $preSync }}PreSync,{{ end }}PostSync
spec:
  # Shorter than Helm's default timeout, so that the size does not change after Helm has given up.
  activeDeadlineSeconds: 240
  template:
    {{- include "baton.jobPod" . | nindent 4 }}
      containers:
        - name: resize
          {{- include "baton.container" (list .Values.image .Values.jobResources) | nindent 10 }}
          command: [batonctl, cluster, resize, {{ quote $size }}{{ if $preSync }}, --if-available{{ end }}]
          env: {{ include "baton.clientEnv" (list . $state "root") | nindent 12 }}
          volumeMounts: {{ include "baton.secretMounts" $secrets | indent 12 }}
      volumes: {{ include "baton.secretVolumes" $secrets | indent 8 }}
{{- end }}
