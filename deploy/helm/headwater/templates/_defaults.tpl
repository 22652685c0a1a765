{{/*
The recording spool for an origin's volume: three quarters of it. Empty if the node's default of 8 GiB fits, or if the
values set one. The node watches its disk too, but a volume may be a folder on a larger one. Takes the values.
*/}}
{{- define "headwater.spool" }}
{{- $isSet := regexMatch `(?m)^([^#\n]*[ \t.{,])?["']?spool["']?[ \t]*=` .config }}
{{- range .extraEnv }}
{{- $isSet = or $isSet (eq .name "HEADWATER_RECORDING__SPOOL") }}
{{- end }}
{{- $storage := toString .origins.storage }}
{{- $unit := regexFind "[A-Za-z]*$" $storage }}
{{- $units := dict "" 1 "k" 1e3 "M" 1e6 "G" 1e9 "T" 1e12 "P" 1e15 "Ki" 0x1p10 "Mi" 0x1p20 "Gi" 0x1p30 "Ti" 0x1p40 "Pi" 0x1p50 }}
{{- $mebibytes := divf (mulf (trimSuffix $unit $storage) (get $units $unit) 0.75) 0x1p20 | int64 }}
{{- if lt $mebibytes 1 }}
{{- fail (printf "origins.storage is %s: give a size such as 2Gi" $storage) }}
{{- end }}
{{- if and (not $isSet) (lt $mebibytes 8192) }}{{ $mebibytes }}MiB{{ end }}
{{- end }}

{{/*
Seconds for which a pod serves on before SIGTERM. With externalTrafficPolicy Local, a balancer sends to the pod's
machine until two health checks have failed, which are 10 s apart on AWS. Takes the root.
*/}}
{{- define "headwater.stopDelay" }}
{{- $types := list .Values.ingest.type .Values.http.type (dig "service" "type" "" .Values.relays) }}
{{- if semverCompare "<1.30.0-0" .Capabilities.KubeVersion.Version }}0
{{- else if not (kindIs "invalid" .Values.stopDelaySeconds) }}{{ .Values.stopDelaySeconds }}
{{- else if has "LoadBalancer" $types }}30
{{- else }}0
{{- end }}
{{- end }}
