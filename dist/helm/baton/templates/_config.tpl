{{/* The file of a server. */}}
{{- define "baton.config" -}}
{{- $values := .root.Values -}}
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
enableFailoverAlias=true
{{- else -}}
rocketMQClusterName={{ $values.clusterName }}
{{- end }}
{{- if $values.tls.existingSecret }}
tls.enable=true
tls.server.mode={{ $values.tls.mode }}
tls.server.certPath=/etc/baton/tls/tls.crt
tls.server.keyPath=/etc/baton/tls/tls.key
tls.client.trustCertPath=/etc/baton/tls/ca.crt
{{- end }}
{{ .server.config }}
{{- end }}
