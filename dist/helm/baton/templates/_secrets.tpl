{{/* The Secrets that the chart makes, as JSON: their names by the keys auth, users and tls. */}}
{{- define "baton.generatedSecrets" -}}
{{- $names := dict }}
{{- range $key, $ending := dict "auth" "secret" "users" "users" "tls" "authority" }}
{{- if and (has $key $.Values.generate) (not (index $.Values $key).existingSecret) }}
{{- $_ := set $names $key (printf "%s-%s" (include "baton.name" $) $ending) }}
{{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* All Secrets in use, in the same form. What has no Secret is switched off. */}}
{{- define "baton.secrets" -}}
{{- $names := include "baton.generatedSecrets" . | fromJson }}
{{- range $key := list "auth" "users" "tls" }}
{{- with (index $.Values $key).existingSecret }}{{ $_ := set $names $key . }}{{ end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{/* A new authority, as the keys of its Secret. */}}
{{- define "baton.authority" -}}
{{- $key := genPrivateKey "ecdsa" }}
{{- $certificate := (genCAWithKey (printf "%s authority" (include "baton.name" .)) 3650 $key).Cert }}
{{- /* Helm writes a P-256 key as SEC1, always of 121 bytes. This header makes it PKCS #8. */}}
{{- $header := b64dec "MIGTAgEAMBMGByqGSM49AgEGCCqGSM49AwEHBHk=" }}
{{- $bytes := regexReplaceAll "-----.*-----|\n" $key "" | b64dec | print $header }}
{{- $lines := regexFindAll ".{1,64}" (b64enc $bytes) -1 | join "\n" }}
{{- $both := printf "%s-----BEGIN PRIVATE KEY-----\n%s\n-----END PRIVATE KEY-----\n" $certificate $lines }}
{{- toJson (dict "ca.crt" $certificate "authority.pem" $both) }}
{{- end }}

{{/* The names in the certificate that a pod of .role issues for itself, separated by `;`. */}}
{{- define "baton.certificateNames" -}}
{{- $values := .root.Values }}
{{- $names := list (printf "$(POD_NAME).%s" (include "baton.domain" .root)) "$(POD_IP)" "localhost" "127.0.0.1" }}
{{- $services := dict "nameserver" "nameserver" (empty $values.proxy.replicaCount | ternary "broker" "proxy") "proxy" }}
{{- with get $services .role }}
{{- $name := printf "%s-%s" (include "baton.name" $.root) . }}
{{- range list "" $.root.Release.Namespace "svc" $values.clusterDomain }}
{{- $name = list $name . | compact | join "." }}
{{- $names = append $names $name }}
{{- end }}
{{- end }}
{{- if eq .role "proxy" }}{{ $names = append $names ($values.proxy.service).address }}{{ end }}
{{- concat $names ($values.tls.names | default list) | compact | uniq | join ";" }}
{{- end }}
