{{- /*
Turns a surviving member into a single-member cluster, while the StatefulSet has no pods. The Job is a hook, because a rollback
must not repeat it.
*/}}
{{- with (.Values.restore).survivor }}
{{- $state := include "baton.state" $ | fromJson }}
{{- $container := include "baton.container" (list $.Values.image $.Values.resources) }}
{{- $secrets := dict $state.peerVolume $state.peerSecret }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $.Release.Name }}-recover
  annotations:
    helm.sh/hook: post-install,post-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 0
  template:
    {{- include "baton.jobPod" $ | nindent 4 }}
      initContainers:
        # Fails on an empty volume, from which the next container would create an empty cluster.
        - name: inspect
          {{- nindent 10 $container }}
          args: [inspect, /var/lib/baton/data]
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
            - { name: tmp, mountPath: /tmp }
        # A sidecar, which Kubernetes stops when `done` has run. It serves clients and peers only on localhost.
        - name: recover
          {{- nindent 10 $container }}
          restartPolicy: Always
          envFrom:
            - configMapRef: { name: {{ $.Release.Name }}-members }
          args:
            - {{ print "--name=" . | quote }}
            - --data-dir=/var/lib/baton/data
            - {{ printf "--initial-advertise-peer-urls=%s://%s.%s-members.%s:2380" $state.peerScheme . $.Release.Name $.Release.Namespace | quote }}
            - --initial-cluster-token={{ $.Release.Name }}-{{ $.Release.Namespace }}
            - --listen-peer-urls={{ $state.peerScheme }}://127.0.0.1:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --force-new-cluster
            {{- if not (kindIs "invalid" $.Values.restore.bumpCounters) }}
            - --force-new-cluster-bump-counters={{ int64 $.Values.restore.bumpCounters }}
            {{- end }}
            {{- if $.Values.restore.plannedMove }}
            - --force-new-cluster-planned-move
            {{- end }}
            {{- include "baton.peerFlags" (list $ $state) | nindent 12 }}
            {{- range $.Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          startupProbe:
            httpGet: { path: /readyz, port: 2381 }
            periodSeconds: 2
            failureThreshold: 300
          volumeMounts:
            - { name: data, mountPath: /var/lib/baton }
            {{- include "baton.secretMounts" $secrets | indent 12 }}
      containers:
        - name: done
          {{- include "baton.container" (list $.Values.image $.Values.jobResources) | nindent 10 }}
          args: [--version]
      volumes:
        - { name: data, persistentVolumeClaim: { claimName: {{ print "data-" . | quote }} } }
        - { name: tmp, emptyDir: {} }
        {{- include "baton.secretVolumes" $secrets | indent 8 }}
{{- end }}
