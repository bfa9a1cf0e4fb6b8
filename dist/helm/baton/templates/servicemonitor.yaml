{{- if .Values.serviceMonitor.enabled }}
{{- $secrets := include "baton.secrets" . | fromJson }}
{{- $logsIn := and $secrets.users (not .Values.trustedNetworks) }}
{{- if and $logsIn (not $secrets.tls) }}
{{- fail "serviceMonitor: Prometheus would send the shared secret in plain text: list its network in trustedNetworks" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "baton.name" . }}
  labels: {{ merge (include "baton.labels" . | fromYaml) .Values.serviceMonitor.labels | toJson }}
spec:
  # The alerts expect job="baton".
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      {{- include "baton.labels" . | nindent 6 }}
      app.kubernetes.io/component: pods
  endpoints:
    {{- /* A controller knows no users, and takes the shared secret. */}}
    {{- range $action, $login := dict "keep" (list $secrets.auth "metricsPassword") "drop" (list $secrets.users "proxyPassword") }}
    - port: metrics
      path: /metrics
      interval: {{ quote $.Values.serviceMonitor.interval }}
      relabelings:
        - {action: {{ $action }}, sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component], regex: controller}
        # A pod keeps its name, but not its address.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # The alerts keep the releases apart by this label.
        - {action: replace, targetLabel: baton_cluster, replacement: {{ printf "%s/%s" $.Release.Namespace $.Release.Name | quote }}}
      {{- if $logsIn }}
      basicAuth:
        username: {name: {{ first $login | quote }}, key: metricsUsername}
        password: {name: {{ first $login | quote }}, key: {{ last $login }}}
      {{- end }}
      {{- with $secrets.tls }}
      scheme: https
      tlsConfig:
        {{- if $.Values.tls.existingSecret }}
        serverName: {{ include "baton.name" $ }}-nameserver-0.{{ include "baton.domain" $ }}
        {{- end }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
    {{- end }}
{{- end }}
