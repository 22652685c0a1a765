{{- $relay := dict "root" . "role" "relay" "own" .Values.relays }}
{{- $scaling := .Values.relays.autoscaling }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-relay
  labels: {{- include "headwater.labels" $relay | nindent 4 }}
spec:
  {{- if not $scaling.enabled }}
  replicas: {{ .Values.relays.replicas }}
  {{- end }}
  minReadySeconds: 5
  strategy:
    # Without a surge, which would need a spare machine for its ports.
    rollingUpdate: { maxSurge: 0, maxUnavailable: 1 }
  selector:
    matchLabels: {{- include "headwater.labels" $relay | nindent 6 }}
  template: {{- include "headwater.pod" $relay | nindent 4 }}
{{- if $scaling.enabled }}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ .Release.Name }}-relay
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: {{ .Release.Name }}-relay }
  minReplicas: {{ .Values.relays.replicas }}
  maxReplicas: {{ $scaling.maxReplicas }}
  metrics:
    - type: Pods
      pods:
        metric: { name: headwater_load_ratio }
        target: { type: AverageValue, averageValue: {{ quote $scaling.load }} }
    {{- $unmet := dict "viewers" $scaling.unmetViewers "transcoding_cores" $scaling.unmetTranscodingCores }}
    {{- range $name, $target := $unmet }}
    {{- if $target }}
    - type: External
      external:
        metric: { name: headwater_unmet_{{ $name }} }
        target: { type: Value, value: {{ quote $target }} }
    {{- end }}
    {{- end }}
  behavior:
    {{- if or $scaling.unmetViewers $scaling.unmetTranscodingCores }}
    # Unmet viewers count for a minute, and would multiply the relays again and again.
    scaleUp:
      policies: [{ type: Percent, value: 100, periodSeconds: 60 }]
    {{- end }}
    scaleDown:
      policies: [{ type: Pods, value: 1, periodSeconds: 60 }]
{{- end }}
