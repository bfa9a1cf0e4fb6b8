{{- $hasProxies := not (empty .Values.proxy.replicaCount) }}
{{- $remotingPorts := $hasProxies | ternary (include "baton.remotingPorts" . | fromJson) dict }}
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
    {{- range $port, $name := $remotingPorts }}
    - {name: {{ $name }}, port: {{ $port }}, appProtocol: tcp}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.name" . }}-nameserver
  labels:
    {{- include "baton.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "baton.labels" . | nindent 4 }}
    app.kubernetes.io/component: nameserver
  ports:
    - {name: main, port: {{ include "baton.port" "nameserver" }}, targetPort: main}
---
{{- $service := .Values.proxy.service | default dict }}
{{- $isPublished := ne ($service.type | default "ClusterIP") "ClusterIP" }}
{{- $hasNodePorts := eq ($service.type | default "") "NodePort" }}
{{- if and $isPublished (not (and $hasProxies $service.address)) }}
{{- fail "proxy.service.type: clients outside need proxies, and proxy.service.address with the name or address that they use" }}
{{- end }}
{{- if ne $hasNodePorts (not (empty $service.nodePort)) }}
{{- fail "proxy.service: set both type=NodePort and nodePort, or neither" }}
{{- end }}
{{- /* Many networks give a client from outside the address of a node or a pod. */}}
{{- if and $isPublished (not (include "baton.secrets" . | fromJson).users) (not (has "0.0.0.0/0" .Values.trustedNetworks)) }}
{{- fail "proxy.service.type: without users, clients outside may pass for pods and get in: add users to `generate`, or set users.existingSecret. To let everybody in, list 0.0.0.0/0 in trustedNetworks" }}
{{- end }}
{{- $nodePorts := dict "8080" $service.nodePort }}
{{- range $hasNodePorts | ternary .Values.broker.sets list }}
{{- if and (not .proxyPort) (gt (len $.Values.broker.sets) 1) }}
{{- fail (printf "broker.sets: give %s a proxyPort in the range of node ports, because routes name that port" .name) }}
{{- end }}
{{- $_ := set $nodePorts (toString (int .proxyPort)) .proxyPort }}
{{- end }}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "baton.name" . }}-proxy
  labels:
    {{- include "baton.labels" . | nindent 4 }}
  annotations: {{ $service.annotations | default dict | toJson }}
spec:
  {{- if $isPublished }}
  type: {{ $service.type }}
  {{- end }}
  selector:
    {{- include "baton.labels" . | nindent 4 }}
    app.kubernetes.io/component: {{ $hasProxies | ternary "proxy" "broker" }}
  ports:
    - {name: main, port: {{ include "baton.port" "proxy" }}, targetPort: main}
    {{- range $port, $name := $remotingPorts }}
    - {name: {{ $name }}, port: {{ $port }}{{ with get $nodePorts $port }}, nodePort: {{ int . }}{{ end }}}
    {{- end }}
