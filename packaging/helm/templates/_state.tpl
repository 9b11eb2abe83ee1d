{{- /*
Derives the release's settings from the values and from what is installed, as JSON. `lookup` finds nothing under `helm template`.

`helm upgrade --reuse-values` ignores this chart's values.yaml, so every template must work without the keys that an earlier chart
lacked.
*/}}
{{- define "baton.state" }}
{{- $name := .Release.Name }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}

{{- /* Volumes outlive `helm uninstall`, and contain the members' peer URLs. */}}
{{- $volumes := list }}
{{- $volume := dict }}
{{- range (lookup "v1" "PersistentVolumeClaim" .Release.Namespace "").items }}
  {{- if regexMatch (printf "^data-%s-[0-9]$" $name) .metadata.name }}
    {{- $volumes = append $volumes .metadata.name }}
    {{- $volume = . }}
  {{- end }}
{{- end }}
{{- $installedFlags := list }}
{{- with $installed }}
  {{- $volume = first .spec.volumeClaimTemplates }}
  {{- $installedFlags = (first .spec.template.spec.containers).args }}
{{- end }}

{{- $autopilot := (.Values.autopilot).enabled }}
{{- if not (kindIs "bool" $autopilot) }}
  {{- $autopilot = or (not $installed) (has "--autopilot" $installedFlags) }}
{{- end }}

{{- $ownPeerCa := and $autopilot (not (.Values.autopilot).insecure) (not .Values.peerTlsSecret) }}
{{- with $volume }}
  {{- $ownPeerCa = hasKey (dig "metadata" "labels" dict .) "baton/peer-ca" }}
{{- end }}
{{- $peerSecret := .Values.peerTlsSecret | default (ternary (print $name "-peer-tls") .Values.tlsSecret $ownPeerCa) }}
{{- $peerScheme := ternary "http" "https" (empty $peerSecret) }}

{{- $join := list }}
{{- $initialCluster := list }}
{{- range until (int .Values.members) }}
  {{- $host := printf "%s://%s-%d.%s-members" $peerScheme $name . $name }}
  {{- $join = append $join (printf "%s.%s:2380" $host $.Release.Namespace) }}
  {{- $initialCluster = append $initialCluster (printf "%s-%d=%s.$(NAMESPACE):2380" $name . $host) }}
{{- end }}

{{- $users := dict }}
{{- if (.Values.auth).enabled }}
  {{- $users = set (deepCopy (default dict .Values.auth.users)) "root" (pick .Values.auth "passwordSecret") }}
  {{- if (.Values.backup).enabled }}
    {{- $users = set $users "backup" (pick .Values.backup "passwordSecret") }}
  {{- end }}
{{- end }}
{{- range $user, $settings := $users }}
  {{- $_ := set $settings "secret" ($settings.passwordSecret | default (print $name "-user-" $user)) }}
{{- end }}

{{- $sources := pick (default dict .Values.restore) "file" "download" "survivor" | values | compact }}
{{- if gt (len $sources) 1 }}
  {{- fail "set only one of restore.file, restore.download and restore.survivor" }}
{{- end }}

{{- toJson (dict
  "installedFlags" $installedFlags
  "installedReplicas" (dig "spec" "replicas" 0 $installed)
  "installedTemplateHash" (dig "metadata" "annotations" "baton/template-hash" "" $installed)
  "volumes" $volumes
  "autopilot" $autopilot
  "join" (join "," $join)
  "initialCluster" (join "," $initialCluster)
  "ownPeerCa" $ownPeerCa
  "peerSecret" $peerSecret
  "peerVolume" (ternary "tls" "peer-tls" (eq $peerSecret .Values.tlsSecret))
  "peerScheme" $peerScheme
  "clientScheme" (ternary "http" "https" (empty .Values.tlsSecret))
  "clientCertAuth" (ne (toString .Values.clientCertAuth) "false")
  "users" $users
  "restoring" (not (empty $sources))
) }}
{{- end }}
