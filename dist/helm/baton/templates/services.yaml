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
    # A mesh protects only the ports that a Service declares. Most of these serve several protocols.
    {{- range $name, $port := dict "nameserver" 9876 "controller" 9878 "vip" 10909 "broker" 10911 "replication" 10912 "proxy" 8081 }}
    - {name: {{ $name }}, port: {{ $port }}, appProtocol: tcp}
    {{- end }}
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
