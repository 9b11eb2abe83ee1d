{{- /* Adds the users and their grants. The image has no shell, so each command is a container. */}}
{{- $state := include "baton.state" . | fromJson }}
{{- if and $state.users (not $state.restoring) }}
{{- $secrets := dict "tls" .Values.tlsSecret }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-users
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  template:
    {{- include "baton.jobPod" . | nindent 4 }}
      initContainers:
        {{- range $user, $settings := omit $state.users "root" }}
        - name: add-{{ $user }}
          {{- include "baton.container" (list $.Values.image $.Values.jobResources) | nindent 10 }}
          command: [batonctl, app, add, {{ quote $user }}]
          args:
            - --password-env=PASSWORD
            {{- if eq $user "backup" }}
            - --backup
            {{- end }}
            {{- range $settings.grants }}
            - {{ include "baton.literal" (print "--grant=" .) }}
            {{- end }}
          env:
            - { name: PASSWORD, valueFrom: { secretKeyRef: { name: {{ quote $settings.secret }}, key: password } } }
            {{- include "baton.clientEnv" (list $ $state "root") | nindent 12 }}
          volumeMounts: {{ include "baton.secretMounts" $secrets | indent 12 }}
        {{- end }}
      containers:
        # Takes effect only in a cluster that already ran without authentication.
        - name: enable
          {{- include "baton.container" (list .Values.image .Values.jobResources) | nindent 10 }}
          command: [batonctl, auth, enable]
          env: {{ include "baton.clientEnv" (list . $state "root") | nindent 12 }}
          volumeMounts: {{ include "baton.secretMounts" $secrets | indent 12 }}
      volumes: {{ include "baton.secretVolumes" $secrets | indent 8 }}
{{- end }}
