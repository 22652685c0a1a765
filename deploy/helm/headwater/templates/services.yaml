{{- $origin := dict "root" . "role" "origin" }}
# The origins' names for each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-origins
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "headwater.labels" $origin | nindent 4 }}
  ports: [{ name: cluster, port: 4443, protocol: UDP }]
---
# Where new nodes get their join token.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-join
spec:
  selector: {{- include "headwater.labels" $origin | nindent 4 }}
  ports: [{ name: http, port: 8080 }]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-ingest
  annotations: {{- toYaml .Values.ingest.annotations | nindent 4 }}
spec:
  type: {{ .Values.ingest.type }}
  selector: {{- include "headwater.labels" $origin | nindent 4 }}
  ports: [{ name: rtmp, port: 1935 }, { name: srt, port: 8890, protocol: UDP }, { name: whip, port: 8080 }]
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-http
  annotations: {{- toYaml .Values.http.annotations | nindent 4 }}
spec:
  type: {{ .Values.http.type }}
  # A WHEP session's later requests must reach the same node.
  sessionAffinity: ClientIP
  selector: {{- include "headwater.labels" (ternary $origin (dict "root" .) (eq .Values.webrtc.mode "loadBalancer")) | nindent 4 }}
  ports: [{ name: http, port: 8080 }]
---
# For a CDN, or an ingress's /hls/ and /dash/.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-relays
spec:
  selector: {{- include "headwater.labels" (dict "root" . "role" "relay") | nindent 4 }}
  ports: [{ name: http, port: 8080 }]
{{- if eq .Values.webrtc.mode "loadBalancer" }}
{{- if eq .Values.webrtc.publicAddress "$(HOST_IP)" }}
{{- fail "with webrtc.mode loadBalancer, set webrtc.publicAddress to the balancer's address" }}
{{- end }}
{{- range until (int .Values.origins.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-origin-{{ . }}
  annotations: {{- toYaml $.Values.webrtc.service.annotations | nindent 4 }}
spec:
  type: {{ $.Values.webrtc.service.type }}
  # A draining origin keeps its viewers until they have moved.
  publishNotReadyAddresses: true
  selector:
    statefulset.kubernetes.io/pod-name: {{ $.Release.Name }}-origin-{{ . }}
  ports:
    - { name: udp, port: 3190{{ . }}, nodePort: 3190{{ . }}, protocol: UDP }
    - { name: http, port: 3180{{ . }}, nodePort: 3180{{ . }}, targetPort: http }
    - { name: tcp, port: 3190{{ . }}, nodePort: 3190{{ . }} }
{{- end }}
{{- end }}
