{{- if .Values.serviceMonitor.enabled }}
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
    - port: metrics
      path: /metrics
      interval: {{ quote .Values.serviceMonitor.interval }}
      relabelings:
        # A pod keeps its name, but not its address.
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance}
        # The alerts keep the releases apart by this label.
        - {action: replace, targetLabel: baton_cluster, replacement: {{ printf "%s/%s" .Release.Namespace .Release.Name | quote }}}
      {{- with .Values.tls.existingSecret }}
      scheme: https
      tlsConfig:
        serverName: {{ include "baton.name" $ }}-nameserver-0.{{ include "baton.domain" $ }}
        ca: {secret: {name: {{ quote . }}, key: ca.crt}}
      {{- end }}
{{- end }}
