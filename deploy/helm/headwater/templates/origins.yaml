{{- $origin := dict "root" . "role" "origin" "own" .Values.origins }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}-origin
  labels: {{- include "headwater.labels" $origin | nindent 4 }}
spec:
  replicas: {{ .Values.origins.replicas }}
  serviceName: {{ .Release.Name }}-origins
  # After a full outage no origin is ready before a majority runs.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels: {{- include "headwater.labels" $origin | nindent 6 }}
  template: {{- include "headwater.pod" $origin | nindent 4 }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.origins.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.origins.storage }} } }
{{- range list "origin" "relay" }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $.Release.Name }}-{{ . }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "headwater.labels" (dict "root" $ "role" .) | nindent 6 }}
{{- end }}
