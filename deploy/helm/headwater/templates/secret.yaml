{{- /* The secrets are made once, and kept by upgrades. */}}
{{- $known := (lookup "v1" "Secret" .Release.Namespace .Release.Name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "headwater.labels" (dict "root" .) | nindent 4 }}
data:
  headwater.toml: {{ .Values.config | b64enc | quote }}
  {{- range list "join-secret" "relay-secret" }}
  {{ . }}: {{ get $known . | default (randAlphaNum 40 | b64enc) }}
  {{- end }}
