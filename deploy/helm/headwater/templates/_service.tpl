{{/*
A Service that may be exposed. Takes the root, its name after the release's, its values (own), selector and ports, and
optionally whileDraining. As a LoadBalancer, its UDP ports get a second Service: AWS refuses TCP and UDP in one.
*/}}
{{- define "headwater.exposed" }}
{{- $tcp := list }}
{{- $udp := list }}
{{- range .ports }}
{{- if eq .protocol "UDP" }}{{ $udp = append $udp . }}{{ else }}{{ $tcp = append $tcp . }}{{ end }}
{{- end }}
{{- if and $udp (eq (include "headwater.splitsProtocols" .) "true") }}
{{- include "headwater.service" (set (omit . "ports") "ports" $tcp) }}
{{- include "headwater.service" (set (set (omit . "ports") "ports" $udp) "name" (print .name "-udp")) }}
{{- else }}
{{- include "headwater.service" . }}
{{- end }}
{{- end }}

{{/* "true" if UDP gets its own balancer. One that already serves both keeps them, since clients know its address. */}}
{{- define "headwater.splitsProtocols" }}
{{- $isMixed := .own.mixedProtocols }}
{{- if kindIs "invalid" $isMixed }}
{{- $installed := lookup "v1" "Service" .root.Release.Namespace (print .root.Release.Name "-" .name) }}
{{- $hasAddress := dig "status" "loadBalancer" "ingress" list $installed }}
{{- $isMixed = and $hasAddress (contains `"protocol":"UDP"` (toJson $installed.spec)) }}
{{- end }}
{{- and (eq .own.type "LoadBalancer") (not $isMixed) }}
{{- end }}

{{/* One Service. Takes the same as headwater.exposed. */}}
{{- define "headwater.service" }}
{{- $name := print .root.Release.Name "-" .name }}
{{- $type := .own.type | default "ClusterIP" }}
{{- $annotations := dig .name dict (.root.Values.serviceAnnotations | default dict) }}
{{- /* An installed NodePort keeps its policy: its clients may send to machines without a pod. */}}
{{- $installed := (lookup "v1" "Service" .root.Release.Namespace $name).spec | default dict }}
{{- $staysNodePort := and (eq $type "NodePort") (eq (get $installed "type") "NodePort") }}
{{- $policy := ternary (get $installed "externalTrafficPolicy") "Local" $staysNodePort }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  annotations: {{- mergeOverwrite dict (.own.annotations | default dict) $annotations | toYaml | nindent 4 }}
spec:
  type: {{ $type }}
  sessionAffinity: {{ .own.sessionAffinity | default "None" }}
  {{- if ne $type "ClusterIP" }}
  externalTrafficPolicy: {{ .own.externalTrafficPolicy | default $policy }}
  {{- end }}
  {{- if eq $type "LoadBalancer" }}
  {{- range $key, $value := pick .own "loadBalancerClass" "loadBalancerIP" "loadBalancerSourceRanges" }}
  {{- if $value }}
  {{ $key }}: {{ toJson $value }}
  {{- end }}
  {{- end }}
  {{- end }}
  {{- if .whileDraining }}
  publishNotReadyAddresses: true
  {{- end }}
  selector: {{- .selector | nindent 4 }}
  ports: {{- toYaml .ports | nindent 4 }}
{{- end }}
