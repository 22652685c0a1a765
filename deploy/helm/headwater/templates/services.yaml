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

{{- $origins := include "headwater.labels" $origin }}
{{- $rtmp := dict "name" "rtmp" "port" 1935 "protocol" "TCP" }}
{{- $srt := dict "name" "srt" "port" 8890 "protocol" "UDP" }}
{{- $whip := dict "name" "whip" "port" 8080 "protocol" "TCP" }}
{{- include "headwater.exposed" (dict "root" . "name" "ingest" "own" .Values.ingest "selector" $origins "ports" (list $rtmp $srt $whip)) }}

{{- $webrtc := .Values.webrtc }}
{{- $http := list (dict "name" "http" "port" 8080 "protocol" "TCP") }}
{{- $withWebRtc := ternary $origins (include "headwater.labels" (dict "root" .)) (eq $webrtc.mode "loadBalancer") }}
{{- include "headwater.exposed" (dict "root" . "name" "http" "own" .Values.http "selector" $withWebRtc "ports" $http) }}

{{- $relays := include "headwater.labels" (dict "root" . "role" "relay") }}
{{- include "headwater.exposed" (dict "root" . "name" "relays" "own" (.Values.relays.service | default dict) "selector" $relays "ports" $http) }}

{{- if eq $webrtc.mode "loadBalancer" }}
{{- if eq (join "," $webrtc.publicAddress) "$(HOST_IP)" }}
{{- fail "with webrtc.mode loadBalancer, set webrtc.publicAddress to the balancer's address" }}
{{- end }}
{{- if and (contains "," (join "," $webrtc.publicAddress)) (not .Values.publicUrl) }}
{{- fail "with several addresses in webrtc.publicAddress, set publicUrl, such as http://$(POD_NAME).example.org:3180$(POD_INDEX)" }}
{{- end }}
{{- range until (int .Values.origins.replicas) }}
{{- $service := dict "root" $ "name" (printf "origin-%d" .) "own" $webrtc.service }}
{{- $isSplit := eq (include "headwater.splitsProtocols" $service) "true" }}
{{- /* Helm 3 tells ports apart by number alone. Without a new name, the TCP port would be removed with the UDP one. */}}
{{- $ports := list
  (dict "name" "udp" "port" (add 31900 .) "protocol" "UDP")
  (dict "name" "http" "port" (add 31800 .) "protocol" "TCP" "targetPort" "http")
  (dict "name" (ternary "ice-tcp" "tcp" $isSplit) "port" (add 31900 .) "protocol" "TCP") }}
{{- $name := print $.Release.Name "-" $service.name }}
{{- if and (not $isSplit) (contains `"ice-tcp"` (toJson (lookup "v1" "Service" $.Release.Namespace $name).spec)) }}
{{- fail (printf "Helm may lose a port when UDP returns to the Service %s: first delete it, and those of the other origins" $name) }}
{{- end }}
{{- /* Two Services cannot share a node port, and a balancer works with any. */}}
{{- if not (or $isSplit (eq $webrtc.service.type "ClusterIP")) }}
{{- range $ports }}{{ $_ := set . "nodePort" .port }}{{ end }}
{{- end }}
{{- $pod := printf "statefulset.kubernetes.io/pod-name: %s-origin-%d" $.Release.Name . }}
{{- /* A draining origin keeps its viewers until they have moved. */}}
{{- include "headwater.exposed" (merge $service (dict "selector" $pod "ports" $ports "whileDraining" true)) }}
{{- end }}
{{- end }}
