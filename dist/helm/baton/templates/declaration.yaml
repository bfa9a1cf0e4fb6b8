{{- /* With --reuse-values, a release that had no declaration gets no default for it. */}}
{{- $file := pick (.Values.declaration | default dict) "topics" "groups" "users" }}
{{- if or $file.topics $file.groups $file.users }}
{{- $secrets := include "baton.secrets" . | fromJson }}
{{- /* A Job cannot be changed, so each revision has its own. Under `helm template` and Argo CD the revision is always 1. */}}
{{- $hash := list .Values .Chart.Version .Chart.AppVersion .Release.Revision | toJson | sha256sum | trunc 8 }}
{{- $name := printf "%s-declaration-%s" (include "baton.name" .) $hash }}
{{- $labels := include "baton.labels" . | fromYaml | merge (dict "app.kubernetes.io/component" "declaration") | toJson }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
data:
  cluster.yaml: |
    {{- toYaml $file | nindent 4 }}
  profile.yml: |
    {{- include "baton.profile" . | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  {{- /* It fails until each set has a master. */}}
  backoffLimit: 10
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      restartPolicy: OnFailure
      automountServiceAccountToken: false
      enableServiceLinks: false
      imagePullSecrets: {{ toJson .Values.imagePullSecrets }}
      securityContext: {{ include "baton.podSecurity" . }}
      containers:
        - name: apply
          image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ quote .Values.image.pullPolicy }}
          command: [baton, apply, -f, /etc/baton/config/cluster.yaml, --cluster, {{ quote .Values.clusterName }}]
          args: {{ list (and .Values.declaration.prune "--prune") (and .Values.declaration.acceptLosses "--accept-losses") | compact | toJson }}
          env:
            - {name: BATON_PROFILE, value: /etc/baton/config/profile.yml}
            {{- with $secrets.users }}
            - {name: BATON_USER, value: admin}
            - {name: BATON_PASSWORD, valueFrom: {secretKeyRef: {name: {{ quote . }}, key: adminPassword}}}
            {{- end }}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/baton/config, readOnly: true}
            {{- if $secrets.tls }}
            - {name: tls, mountPath: /etc/baton/tls, readOnly: true}
            {{- end }}
            {{- if .Values.declaration.passwordSecret }}
            - {name: passwords, mountPath: /etc/baton/passwords, readOnly: true}
            {{- end }}
      volumes:
        - {name: config, configMap: {name: {{ $name }}}}
        {{- with $secrets.tls }}
        - {name: tls, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        {{- with .Values.declaration.passwordSecret }}
        - {name: passwords, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
        {{- end }}
{{- end }}
