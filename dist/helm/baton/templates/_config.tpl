{{/* The file of a server. */}}
{{- define "baton.config" -}}
{{- $values := .root.Values -}}
{{- $secrets := include "baton.secrets" .root | fromJson -}}
{{- if eq .role "controller" -}}
controllerDLegerGroup=baton
controllerDLegerPeers={{ include "baton.addresses" (dict "root" .root "role" "controller" "withIds" true) }}
controllerStorePath=/home/rocketmq/store/controller
{{- else if eq .role "nameserver" -}}
rocketmqHome=/home/rocketmq/store
# Brokers learn of an added nameserver only as they are replaced.
waitSecondsForService={{ mul 10 (max 30 $values.drainSeconds) }}
{{- else if eq .role "broker" -}}
brokerClusterName={{ $values.clusterName }}
brokerName={{ .server.name }}
enableControllerMode=true
controllerAddr={{ include "baton.addresses" (dict "root" .root "role" "controller") }}
{{- with $values.archive }}{{ if .endpoint }}
tieredStorageLevel=NOT_IN_DISK
objectStoreEndpoint={{ .endpoint }}
objectStoreBucket={{ required "archive.endpoint needs archive.bucket" .bucket }}
objectStoreRegion={{ .region }}
{{- end }}{{ end }}
{{- else -}}
rocketMQClusterName={{ $values.clusterName }}
remotingAccessAddr={{ include "baton.accessAddresses" .root }}
# The proxies restart when these change, and so agree on the ports:{{ range $values.broker.sets }} {{ .name }}{{ end }}
brokerSetPorts={{ range $values.broker.sets }}{{ if .proxyPort }}{{ .name }}={{ int .proxyPort }};{{ end }}{{ end }}
{{- end }}
trustedNetworks={{ join ";" $values.trustedNetworks }}
{{- if and $secrets.users (ne .role "controller") }}
authenticationEnabled=true
{{- if eq .role "broker" }}
authorizationEnabled=true
{{- end }}
{{- end }}
{{- if $secrets.tls }}
tls.enable=true
tls.server.mode={{ $values.tls.mode }}
{{- if $values.tls.existingSecret }}
tls.server.certPath=/etc/baton/tls/tls.crt
tls.server.keyPath=/etc/baton/tls/tls.key
{{- else }}
tls.server.authorityPath=/etc/baton/tls/authority.pem
{{- end }}
tls.client.trustCertPath=/etc/baton/tls/ca.crt
{{- end }}
# The value `config`:
{{ .server.config }}
{{- end }}

{{/* The profile of the tools in a pod. start.sh adds the login. */}}
{{- define "baton.profile" -}}
namesrvAddr: {{ include "baton.addresses" (dict "root" . "role" "nameserver") | quote }}
controllerAddr: {{ include "baton.addresses" (dict "root" . "role" "controller") | quote }}
clusterName: {{ quote .Values.clusterName }}
{{- if (include "baton.secrets" . | fromJson).tls }}
trustCertPath: /etc/baton/tls/ca.crt
{{- end }}
{{- end }}
