{{- /* Restores a backup to the first member's volume, while the StatefulSet has no pods. batonctl refuses a volume that has data. */}}
{{- if or (.Values.restore).file (.Values.restore).download }}
{{- $name := .Release.Name }}
{{- $state := include "baton.state" . | fromJson }}
{{- $restore := .Values.restore }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  labels:
    app: {{ quote $name }}
    {{- if $state.ownPeerCa }}
    baton/peer-ca: generated
    {{- end }}
  annotations: {{ include "baton.keep" . | nindent 4 }}
spec: {{ include "baton.claim" .Values.storage | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore-{{ .Release.Revision }}
spec:
  backoffLimit: 0
  template:
    {{- include "baton.jobPod" . | nindent 4 }}
      containers:
        - name: restore
          {{- include "baton.container" (list (.Values.backup.image | default .Values.image) .Values.jobResources) | nindent 10 }}
          {{- if $restore.download }}
          command: [sh, -c, 'sh -c "$DOWNLOAD" | batonctl snapshot restore - "$@"', sh]
          env:
            - { name: HOME, value: /tmp }
            - { name: DOWNLOAD, value: {{ include "baton.literal" $restore.download }} }
          {{- with .Values.backup.envSecret }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          {{- else }}
          command: [batonctl, snapshot, restore, {{ include "baton.literal" (print "/var/backups/" (trimPrefix "/var/backups/" $restore.file)) }}]
          {{- end }}
          args:
            - --name={{ $name }}-0
            - --data-dir=/var/lib/baton/data
            - --initial-advertise-peer-urls={{ splitList "," $state.join | first }}
            - --initial-cluster-token={{ $name }}-{{ .Release.Namespace }}
            {{- if not (kindIs "invalid" $restore.bumpCounters) }}
            - --bump-counters={{ int64 $restore.bumpCounters }}
            {{- end }}
            {{- if $restore.plannedMove }}
            - --planned-move
            {{- end }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
            - { name: tmp, mountPath: /tmp }
            {{- if $restore.file }}
            - { name: backups, mountPath: /var/backups, readOnly: true }
            {{- end }}
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: data-{{ $name }}-0 } }
        - { name: tmp, emptyDir: {} }
        {{- if $restore.file }}
        - { name: backups, persistentVolumeClaim: { claimName: {{ $restore.claim | default (print $name "-backups") | quote }} } }
        {{- end }}
{{- end }}
