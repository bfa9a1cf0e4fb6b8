{{- /* Refuses values that would cut off servers or clients, and makes the Secrets that are missing. */}}
{{- $namespace := .Release.Namespace }}
{{- $secrets := include "baton.secrets" . | fromJson }}
{{- $generated := include "baton.generatedSecrets" . | fromJson }}

{{- /* A cluster answers even for an empty list. */}}
{{- if and $generated (not (lookup "v1" "Service" $namespace "")) }}
{{- fail "without a cluster to look into, each run would make other secrets: use `helm install` or `--dry-run=server`, or name your own Secrets in auth.existingSecret, users.existingSecret and tls.existingSecret (docs/KUBERNETES.md)" }}
{{- end }}

{{- if and $secrets.users (not $secrets.auth) }}
{{- fail "users need the shared secret: add auth to `generate`, or set auth.existingSecret" }}
{{- end }}
{{- if not (or $secrets.users .Values.trustedNetworks) }}
{{- fail "without users nobody would get in: list the networks of the pods and of other clients in trustedNetworks, where 0.0.0.0/0 is everybody" }}
{{- end }}

{{- $mounted := dict }}
{{- range $pods := prepend .Values.broker.sets (dict "name" "controller") }}
{{- $present := lookup "apps/v1" "StatefulSet" $namespace (printf "%s-%s" (include "baton.name" $) $pods.name) }}
{{- range dig "spec" "template" "spec" "volumes" list $present }}{{ $_ := set $mounted .name (.secret).secretName }}{{ end }}
{{- end }}
{{- range $key, $what := dict "auth" "the shared secret" "tls" "TLS" }}
{{- if and $mounted (ne (hasKey $mounted $key) (hasKey $secrets $key)) }}
{{- fail (printf "%s: servers with and without %s refuse each other, so an update cannot switch it: keep `generate` and %s.existingSecret as they were, or run `helm uninstall`, which keeps the volumes, and install again" $key $what $key) }}
{{- end }}
{{- end }}

{{- range $key, $name := $generated }}
{{- if not (lookup "v1" "Secret" $namespace $name) }}
{{- with get $mounted $key }}
{{- fail (printf "the servers run with the Secret %s, and a new one would not fit: restore it if it is gone, and name it in %s.existingSecret if it is your own" . $key) }}
{{- end }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
  annotations:
    # What a hook has made stays as it is through upgrades, rollbacks and `helm uninstall`, as the volumes do.
    helm.sh/hook: pre-install,pre-upgrade
stringData:
  {{- if eq $key "auth" }}
  {{- $secret := randAlphaNum 48 }}
  secret: {{ quote $secret }}
  metricsUsername: operators
  metricsPassword: {{ quote $secret }}
  {{- else if eq $key "users" }}
  adminPassword: {{ randAlphaNum 32 | quote }}
  proxyPassword: {{ randAlphaNum 32 | quote }}
  metricsUsername: proxy
  {{- else }}
  {{- include "baton.authority" $ | fromJson | toYaml | nindent 2 }}
  {{- end }}
{{- end }}
{{- end }}
