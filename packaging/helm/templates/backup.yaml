{{- /* Scheduled backups. With a CronJob, `helm install --wait` would wait for a volume that no pod has bound yet. */}}
{{- $name := .Release.Name }}
{{- $state := include "baton.state" . | fromJson }}
{{- if (.Values.backup).enabled }}
{{- $backup := merge (deepCopy .Values.backup) (dict "every" "1h" "keep" 24 "storage" (dict "size" "20Gi") "image" .Values.image) }}
{{- $secrets := dict "tls" .Values.tlsSecret }}
{{- /* In a restore from elsewhere, Helm would wait for a new claim that no pod binds. Argo CD, with init off, would prune an old one. */}}
{{- if not (and $state.restoring (or (.Values.restore).download (.Values.restore).claim) (.Values.autopilot).init) }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ $name }}-backups
  annotations: {{ include "baton.keep" . | nindent 4 }}
spec: {{ include "baton.claim" $backup.storage | nindent 2 }}
{{- end }}
{{- if not $state.restoring }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-backup
spec:
  strategy: { type: Recreate }
  selector:
    matchLabels: { baton/backup-of: {{ quote $name }} }
  template:
    metadata:
      labels: { baton/backup-of: {{ quote $name }}, baton/client-of: {{ quote $name }} }
    spec:
      {{- include "baton.pod" . | nindent 6 }}
      containers:
        - name: backup
          {{- include "baton.container" (list $backup.image .Values.jobResources) | nindent 10 }}
          command: [batonctl, snapshot, save, /var/backups]
          args:
            - {{ print "--every=" $backup.every | quote }}
            - --keep={{ int $backup.keep }}
            {{- with $backup.upload }}
            - {{ include "baton.literal" (print "--upload=" .) }}
            {{- end }}
          env:
            - { name: HOME, value: /tmp }
            {{- include "baton.clientEnv" (list . $state "backup") | nindent 12 }}
          {{- with $backup.envSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          volumeMounts:
            - { name: backups, mountPath: /var/backups }
            - { name: tmp, mountPath: /tmp }
            {{- include "baton.secretMounts" $secrets | indent 12 }}
      volumes:
        - { name: backups, persistentVolumeClaim: { claimName: {{ $name }}-backups } }
        - { name: tmp, emptyDir: {} }
        {{- include "baton.secretVolumes" $secrets | indent 8 }}
{{- end }}
{{- end }}
