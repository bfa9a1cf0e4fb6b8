# Gives each pod a name. Servers need each other to become ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.name" . }}
  labels:
    {{- include "baton.labels" . | nindent 4 }}
    app.kubernetes.io/component: pods
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "baton.labels" . | nindent 4 }}
  ports:
    - {name: metrics, port: 5557, targetPort: main}
{{- range $role, $target := dict "nameserver" "nameserver" "proxy" (empty .Values.proxy.replicaCount | ternary "broker" "proxy") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.name" $ }}-{{ $role }}
  labels:
    {{- include "baton.labels" $ | nindent 4 }}
spec:
  selector:
    {{- include "baton.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $target }}
  ports:
    - {name: main, port: {{ include "baton.port" $role }}, targetPort: main}
{{- end }}
