{{- /* Rejects values that contradict each other or the installed cluster. Renders nothing. */}}
{{- $state := include "baton.state" . | fromJson }}

{{- with $state.installedFlags }}
  {{- if not (has (printf "--listen-peer-urls=%s://0.0.0.0:2380" $state.peerScheme) .) }}
    {{- fail "an upgrade cannot turn TLS between peers on or off, because their URLs are stored in the cluster: keep tlsSecret and peerTlsSecret, or restore a backup into a new release" }}
  {{- end }}
  {{- if has "--autopilot" . }}
    {{- if and (not $state.autopilot) (ne (int $state.installedReplicas) (int $.Values.members)) }}
      {{- fail "an upgrade cannot both change members and disable autopilot" }}
    {{- end }}
  {{- else if not (has (print "--initial-cluster=" $state.initialCluster) .) }}
    {{- fail "changing members needs autopilot: first upgrade with autopilot.enabled=true and the current number of members" }}
  {{- end }}
{{- end }}

{{- if and $state.autopilot (not $state.peerSecret) (not (.Values.autopilot).insecure) }}
  {{- fail "autopilot needs authenticated peers, but the volumes of this release were created without a generated peer CA: pass the release's TLS values if it had any. Otherwise set autopilot.enabled=false, or set autopilot.insecure=true and restrict port 2380 with a NetworkPolicy" }}
{{- end }}
{{- if and (not $state.autopilot) (or $state.users $state.restoring) }}
  {{- fail "auth and restore need autopilot.enabled=true" }}
{{- end }}

{{- range $user, $_ := (.Values.auth).users }}
  {{- if not $state.users }}
    {{- fail "auth.users needs auth.enabled=true" }}
  {{- else if has $user (list "root" "backup") }}
    {{- fail (printf "auth.users: the name %q is reserved for the chart's own user" $user) }}
  {{- end }}
{{- end }}

{{- if and (or (.Values.backup).upload (.Values.restore).download) (not (.Values.backup).image) }}
  {{- fail "backup.upload and restore.download need a shell: build packaging/Containerfile with --target backup, and set backup.image" }}
{{- end }}

{{- if $state.restoring }}
  {{- if .Values.restore.bump }}
    {{- fail "restore.bump was removed, because a restore raises the revision by itself: unset it, and set restore.bumpCounters if the data has counters" }}
  {{- end }}
  {{- if and .Values.restore.plannedMove (not (kindIs "invalid" .Values.restore.bumpCounters)) }}
    {{- fail "restore.plannedMove keeps the counters: unset it or restore.bumpCounters" }}
  {{- end }}
  {{- if $state.installedReplicas }}
    {{- fail "restore cannot replace a running cluster: see docs/kubernetes.md#restore" }}
  {{- end }}
  {{- $target := print "data-" (.Values.restore.survivor | default (print .Release.Name "-0")) }}
  {{- if and .Values.restore.survivor $state.volumes (not (has $target $state.volumes)) }}
    {{- fail (printf "restore.survivor: there is no volume %s, only %s" $target (join ", " $state.volumes)) }}
  {{- end }}
  {{- with without $state.volumes $target }}
    {{- fail (printf "restore: the volumes %s would restart the old cluster beside the new one. Delete them first: see docs/kubernetes.md#restore" (join ", " .)) }}
  {{- end }}
{{- end }}

{{- /*
Kubernetes replaces pods from the highest ordinal down, and waits only for those that it has replaced. An upgrade that begins with the
unready members is therefore safe, such as the repair of a failed rollout.
*/}}
{{- $restarts := ne $state.installedTemplateHash (include "baton.templateHash" .) }}
{{- $shrinks := lt (int .Values.members) (int $state.installedReplicas) }}
{{- if and (or $restarts $shrinks) (not .Values.upgradeWhileDegraded) }}
  {{- /* The installed release handles the signals, and in 0.1.3 the remaining member can leave. */}}
  {{- if and $restarts $shrinks (lt (int .Values.members) 3) }}
    {{- fail "this upgrade would restart a remaining member while it removes the others, and the cluster would lose quorum. Upgrade twice: change members, and then the other values. To accept the outage, set upgradeWhileDegraded=true, but only if the members run a release after 0.1.3" }}
  {{- end }}
  {{- $down := "" }}
  {{- range until (int $state.installedReplicas) }}
    {{- $name := printf "%s-%d" $.Release.Name . }}
    {{- $pod := lookup "v1" "Pod" $.Release.Namespace $name }}
    {{- $stays := lt . (int $.Values.members) }}
    {{- $ready := false }}
    {{- range dig "status" "conditions" list $pod }}
      {{- $ready = or $ready (and (eq .type "Ready") (eq .status "True") (not $pod.metadata.deletionTimestamp)) }}
    {{- end }}
    {{- if and $stays (not $ready) }}
      {{- $down = $name }}
    {{- else if and $ready $down (or $restarts (not $stays)) }}
      {{- fail (printf "%s is not ready, and this upgrade would also stop %s. Repair %s first: see docs/kubernetes.md#runbook. To accept a possible loss of quorum, set upgradeWhileDegraded=true" $down $name $down) }}
    {{- end }}
  {{- end }}
{{- end }}
