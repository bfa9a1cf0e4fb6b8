{{/* The ports at which proxies serve remoting clients, as JSON: 8080, and one for each broker set. */}}
{{- define "baton.remotingPorts" -}}
{{- $ports := dict "8080" "remoting" }}
{{- range .Values.broker.sets }}
{{- /* The proxy's default, from Java's hash of the name. */}}
{{- $name := .name }}
{{- $hash := 0 }}
{{- range until (len $name) }}{{ $hash = mod (add (mul 31 $hash) (index $name .)) 4294967296 }}{{ end }}
{{- $port := .proxyPort | default (add 18080 (mul 3 (mod $hash 100))) | int }}
{{- $_ := set $ports (toString $port) (printf "set-%d" $port) }}
{{- end }}
{{- toJson $ports }}
{{- end }}

{{/* A Service hides from a pod which address its client has reached, so the proxies have to be told. */}}
{{- define "baton.accessAddresses" -}}
{{- $service := .Values.proxy.service | default dict }}
{{- $inside := printf "%s-proxy.%s.svc.%s" (include "baton.name" .) .Release.Namespace .Values.clusterDomain }}
{{- with $service.address }}
{{- . }}{{ with $service.nodePort }}:{{ int . }}{{ end }}
{{- range $service.insideNetworks }};{{ . }}={{ $inside }}{{ end }}
{{- else }}
{{- $inside }}
{{- end }}
{{- end }}
