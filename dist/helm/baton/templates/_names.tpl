{{- define "baton.name" -}}
{{ .Release.Name }}{{ if not (contains "baton" .Release.Name) }}-baton{{ end }}
{{- end }}

{{/* All pods have their names in one domain, so that one wildcard certificate covers them. */}}
{{- define "baton.domain" -}}
{{ include "baton.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "baton.labels" -}}
app.kubernetes.io/name: baton
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{- define "baton.port" -}}
{{ get (dict "controller" 9878 "nameserver" 9876 "broker" 10911 "proxy" 8081) . }}
{{- end }}

{{/* host:port of each pod of .role, separated by `;`. */}}
{{- define "baton.addresses" -}}
{{- range $i := until (int (get .root.Values .role).replicaCount) -}}
{{ if $i }};{{ end }}{{ if $.withIds }}n{{ $i }}-{{ end -}}
{{ include "baton.name" $.root }}-{{ $.role }}-{{ $i }}.{{ include "baton.domain" $.root }}:{{ include "baton.port" $.role }}
{{- end }}
{{- end }}
