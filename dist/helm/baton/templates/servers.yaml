{{- /* A ConfigMap, a StatefulSet and a disruption budget for controllers, nameservers, proxies and each broker set. */}}
{{- $all := dict }}
{{- range list "controller" "nameserver" "proxy" }}
{{- $_ := set $all . (dict "role" . "server" (get $.Values .)) }}
{{- end }}
{{- range .Values.broker.sets }}
{{- if hasKey $all .name }}
{{- fail (printf "broker.sets: the name %s is taken: choose another one" .name) }}
{{- end }}
{{- $config := dict "config" (printf "%s\n%s" $.Values.broker.config (.config | default "")) }}
{{- $_ := set $all .name (dict "role" "broker" "server" (mergeOverwrite (deepCopy $.Values.broker) . $config)) }}
{{- end }}
{{- if not .Values.proxy.replicaCount }}
{{- $_ := unset $all "proxy" }}
{{- end }}

{{- range $key, $_ := $all }}
{{- $name := printf "%s-%s" (include "baton.name" $) $key }}
{{- if gt (len $name) 52 }}
{{- fail (printf "%s is longer than the 52 characters of a StatefulSet: shorten the name of the release or set" $name) }}
{{- end }}
{{- if eq .role "controller" }}
{{- $present := dig "spec" "replicas" 0 (lookup "apps/v1" "StatefulSet" $.Release.Namespace $name) }}
{{- if and $present (ne (int $present) (int .server.replicaCount)) }}
{{- fail (printf "controller.replicaCount has to stay %v: new controllers could begin a second group" $present) }}
{{- end }}
{{- end }}
{{- $labels := include "baton.labels" $ | fromYaml | merge (dict "app.kubernetes.io/component" .role "baton/set" $key) | toJson }}
{{- $context := dict "root" $ "role" .role "server" .server "name" $name "labels" $labels }}
{{- $config := include "baton.config" $context }}
{{- $profile := include "baton.profile" $ }}
{{- $scripts := ($.Files.Glob "files/*").AsConfig }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
data:
  replicas: {{ quote .server.replicaCount }}
  server.conf: |
    {{- nindent 4 $config }}
  profile.yml: |
    {{- nindent 4 $profile }}
  {{- nindent 2 $scripts }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  serviceName: {{ include "baton.name" $ }}
  replicas: {{ .server.replicaCount }}
  {{- /* A controller is ready only with a majority, and a slave only with its master. */}}
  podManagementPolicy: Parallel
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      labels: {{ $labels }}
      annotations:
        checksum/config: {{ print $config $profile $scripts | sha256sum | quote }}
        {{- with .server.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "baton.pod" $context | nindent 6 }}
  {{- if (.server.persistence).enabled }}
  volumeClaimTemplates:
    - metadata: {name: store}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ quote .server.persistence.size }}}}
        {{- with .server.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
  {{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
{{- end }}
