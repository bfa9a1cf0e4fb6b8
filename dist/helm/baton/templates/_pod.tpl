{{/* The spec of a server's pods. */}}
{{- define "baton.pod" -}}
{{- $values := .root.Values }}
{{- $image := mergeOverwrite (deepCopy $values.image) (.server.image | default dict) }}
{{- $secrets := include "baton.secrets" .root | fromJson }}
{{- $tls := $secrets.tls }}
{{- $auth := and (ne .role "proxy") $secrets.auth }}
{{- $users := and (has .role (list "broker" "proxy")) $secrets.users }}
{{- $archive := "" }}
{{- if and (eq .role "broker") ($values.archive).endpoint }}
{{- $archive = required "archive.endpoint needs archive.existingSecret" $values.archive.existingSecret }}
{{- end }}
{{- $scheme := ternary "http" "https" (empty $tls) -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: {{ .server.terminationGracePeriodSeconds | default (add $values.drainSeconds 30) | int }}
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
{{- with pick .server "nodeSelector" "tolerations" "priorityClassName" }}
{{ toYaml . }}
{{- end }}
securityContext: {{ include "baton.podSecurity" .root }}
affinity:
  podAntiAffinity:
    {{- if eq $values.antiAffinity "required" }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector: {matchLabels: {{ .labels }}}
    {{- end }}
    preferredDuringSchedulingIgnoredDuringExecution:
      {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
      - weight: 100
        podAffinityTerm:
          topologyKey: {{ . }}
          labelSelector: {matchLabels: {{ $.labels }}}
      {{- end }}
containers:
  - name: {{ .role }}
    image: {{ printf "%s:%s" $image.repository ($image.tag | default .root.Chart.AppVersion) | quote }}
    imagePullPolicy: {{ quote $image.pullPolicy }}
    command: [sh, /etc/baton/config/start.sh, {{ .role }}]
    {{- $args := list }}
    {{- if eq .role "broker" }}
    {{- /* A name may still lead to the pod before this one. But a given certificate cannot know a pod's address. */}}
    {{- $name := printf "$(POD_NAME).%s" (include "baton.domain" .root) }}
    {{- $args = list (print "brokerIP1=" (empty $values.tls.existingSecret | ternary "$(POD_IP)" $name)) "brokerIP2=$(POD_IP)" }}
    {{- end }}
    {{- if and $tls (not $values.tls.existingSecret) }}
    {{- $args = append $args (print "tls.server.names=" (include "baton.certificateNames" .)) }}
    {{- end }}
    {{- with $args }}
    args: {{ toJson . }}
    {{- end }}
    env:
      - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
      - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
      - {name: ROCKETMQ_HOME, value: /tmp}
      - {name: BATON_LOG_FILE, value: ""}
      - name: NAMESRV_ADDR
        value: {{ include "baton.addresses" (dict "root" .root "role" "nameserver") }}
      - name: CONTROLLER_ADDR
        value: {{ include "baton.addresses" (dict "root" .root "role" "controller") }}
      {{- if and (eq .role "broker") (not (hasKey (.server.env | default dict) "ROCKETMQ_ZONE")) }}
      - name: ROCKETMQ_ZONE
        valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
      {{- end }}
      {{- range $name, $value := .server.env }}
      - {name: {{ quote $name }}, value: {{ quote $value }}}
      {{- end }}
    ports:
      - {name: main, containerPort: {{ include "baton.port" .role }}}
      {{- if eq .role "broker" }}
      - {name: replication, containerPort: 10912}
      - {name: vip, containerPort: 10909}
      {{- else if eq .role "proxy" }}
      {{- range $port, $name := include "baton.remotingPorts" .root | fromJson }}
      - {name: {{ $name }}, containerPort: {{ $port }}}
      {{- end }}
      {{- end }}
    livenessProbe:
      httpGet: {path: /health/live, port: main, scheme: {{ upper $scheme }}}
      timeoutSeconds: 5
      failureThreshold: 6
      terminationGracePeriodSeconds: 10
    readinessProbe:
      httpGet:
        path: /health/{{ has .role (list "broker" "nameserver") | ternary "in-sync" "ready" }}
        port: main
        scheme: {{ upper $scheme }}
      periodSeconds: 2
      timeoutSeconds: 2
      {{- if eq .role "nameserver" }}
      {{- /* Its routes lack the brokers whose DNS cache still has the old address. */}}
      initialDelaySeconds: {{ $values.drainSeconds }}
      {{- end }}
    lifecycle:
      preStop:
        exec:
          {{- if eq .role "broker" }}
          command: [sh, /etc/baton/config/pre-stop.sh, {{ quote .server.name }}, {{ $scheme }}, {{ quote $values.drainSeconds }}]
          {{- else }}
          command: [sleep, {{ quote $values.drainSeconds }}]
          {{- end }}
    resources: {{ toJson .server.resources }}
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext:
      readOnlyRootFilesystem: true
      allowPrivilegeEscalation: false
      capabilities: {drop: [ALL]}
    volumeMounts:
      - {name: store, mountPath: /home/rocketmq/store}
      - {name: tmp, mountPath: /tmp}
      - {name: config, mountPath: /etc/baton/config, readOnly: true}
      {{- if $auth }}
      - {name: auth, mountPath: /etc/baton/auth, readOnly: true}
      {{- end }}
      {{- if $users }}
      - {name: users, mountPath: /etc/baton/users, readOnly: true}
      {{- end }}
      {{- if $archive }}
      - {name: archive, mountPath: /etc/baton/archive, readOnly: true}
      {{- end }}
      {{- if $tls }}
      - {name: tls, mountPath: /etc/baton/tls, readOnly: true}
      {{- end }}
volumes:
  {{- if not (.server.persistence).enabled }}
  - {name: store, emptyDir: {}}
  {{- end }}
  - {name: tmp, emptyDir: {medium: Memory}}
  - {name: config, configMap: {name: {{ .name }}}}
  {{- with $auth }}
  - {name: auth, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
  {{- end }}
  {{- with $users }}
  - name: users
    secret:
      secretName: {{ quote . }}
      defaultMode: 0440
      items:
        - {key: proxyPassword, path: proxyPassword}
        {{- if eq $.role "broker" }}
        - {key: adminPassword, path: adminPassword}
        {{- end }}
  {{- end }}
  {{- with $archive }}
  - {name: archive, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
  {{- end }}
  {{- with $tls }}
  - {name: tls, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
  {{- end }}
{{- end }}

{{/* Helm leaves a null in the values of a subchart. */}}
{{- define "baton.podSecurity" -}}
{{- $security := dict }}
{{- range $key, $value := .Values.podSecurityContext }}
{{- if not (kindIs "invalid" $value) }}{{ $_ := set $security $key $value }}{{ end }}
{{- end }}
{{- toJson $security }}
{{- end }}
