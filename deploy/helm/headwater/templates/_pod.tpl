{{/* Takes the root, and optionally a role. */}}
{{- define "headwater.labels" -}}
app.kubernetes.io/name: headwater
app.kubernetes.io/instance: {{ .root.Release.Name }}
{{- with .role }}
app.kubernetes.io/component: {{ . }}
{{- end }}
{{- end }}

{{/* The pod template of a role. Takes the root, the role and its values. */}}
{{- define "headwater.pod" -}}
{{- $name := .root.Release.Name }}
{{- $all := .root.Values }}
{{- $mode := $all.webrtc.mode }}
{{- if not (has $mode (list "hostPort" "hostNetwork" "loadBalancer")) }}
{{- fail "webrtc.mode must be hostPort, hostNetwork or loadBalancer" }}
{{- end }}
{{- $isOrigin := eq .role "origin" }}
{{- $onHost := ne $mode "loadBalancer" }}
{{- $addresses := join "," $all.webrtc.publicAddress }}
{{- $stopDelay := include "headwater.stopDelay" .root | int }}
metadata:
  labels: {{- include "headwater.labels" . | nindent 4 }}
  annotations:
    checksum/config: {{ sha256sum $all.config }}
spec:
  {{- if eq $mode "hostNetwork" }}
  hostNetwork: true
  dnsPolicy: ClusterFirstWithHostNet
  {{- end }}
  # SIGTERM drains a node within its drain_timeout.
  terminationGracePeriodSeconds: {{ add 30 $stopDelay }}
  imagePullSecrets: {{- toYaml $all.image.pullSecrets | nindent 4 }}
  automountServiceAccountToken: false
  # These variables would be taken for settings if the release is called headwater.
  enableServiceLinks: false
  nodeSelector: {{- toYaml .own.nodeSelector | nindent 4 }}
  securityContext:
    runAsNonRoot: true
    runAsUser: 65532
    runAsGroup: 65532
    fsGroup: 65532
    fsGroupChangePolicy: OnRootMismatch
    seccompProfile: { type: RuntimeDefault }
  topologySpreadConstraints:
    {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "headwater.labels" $ | nindent 10 }}
    {{- end }}
  containers:
    - name: headwater
      image: {{ $all.image.repository }}:{{ $all.image.tag | default .root.Chart.AppVersion }}
      args: [serve, --config, /config/headwater.toml, --log-format, json]
      env:
        - { name: POD_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
        - { name: POD_IP, valueFrom: { fieldRef: { fieldPath: status.podIP } } }
        - { name: HOST_IP, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }
        - { name: HEADWATER_CLUSTER__NAME, value: $(POD_NAME) }
        - { name: HEADWATER_CLUSTER__ROLE, value: {{ .role }} }
        - { name: HEADWATER_CLUSTER__LISTEN, value: "$(POD_IP):4443" }
        - { name: HEADWATER_CLUSTER__JOIN_URL, value: "http://{{ $name }}-join:8080" }
        - { name: HEADWATER_CLUSTER__RELAY_SECRET, valueFrom: { secretKeyRef: { name: {{ $name }}, key: relay-secret } } }
        - { name: HEADWATER_WEBRTC__PUBLIC_ADDRESSES, value: {{ quote $addresses }} }
        - { name: HEADWATER_WEBRTC__WORKERS, value: {{ ternary $all.webrtc.workers 1 $onHost | quote }} }
        {{- if $isOrigin }}
        - { name: HEADWATER_CLUSTER__JOIN_SECRET, valueFrom: { secretKeyRef: { name: {{ $name }}, key: join-secret } } }
        - { name: HEADWATER_CLUSTER__ADVERTISE, value: "$(POD_NAME).{{ $name }}-origins:4443" }
        - { name: HEADWATER_CLUSTER__FIRST, value: {{ $name }}-origin-0 }
        - { name: HEADWATER_CLUSTER__FORGET_RELAYS_AFTER, value: 5m }
        {{- with include "headwater.spool" $all }}
        - { name: HEADWATER_RECORDING__SPOOL, value: {{ . }} }
        {{- end }}
        {{- else }}
        - { name: HEADWATER_CLUSTER__EPHEMERAL, value: "true" }
        {{- end }}
        {{- if and $isOrigin (not $onHost) }}
        - { name: POD_INDEX, valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } } }
        - { name: HEADWATER_WEBRTC__LISTEN, value: "$(POD_IP):3190$(POD_INDEX)" }
        - { name: HEADWATER_CLUSTER__HTTP, value: {{ $all.publicUrl | default (printf "http://%s:3180$(POD_INDEX)" $addresses) | quote }} }
        {{- else if not $onHost }}
        - { name: HEADWATER_WEBRTC__ENABLED, value: "false" }
        {{- else }}
        - { name: HEADWATER_CLUSTER__HTTP, value: {{ $all.publicUrl | default "http://$(HOST_IP):8080" | quote }} }
        {{- end }}
        {{- range $all.extraEnv }}
        - {{ toJson . }}
        {{- end }}
      ports:
        - { name: http, containerPort: 8080{{ if $onHost }}, hostPort: 8080{{ end }} }
        - { name: cluster, containerPort: 4443, protocol: UDP }
        {{- if $isOrigin }}
        - { name: rtmp, containerPort: 1935 }
        - { name: srt, containerPort: 8890, protocol: UDP }
        {{- end }}
        {{- if $onHost }}
        {{- range untilStep 8189 (int (add 8189 $all.webrtc.workers)) 1 }}
        - { name: udp-{{ . }}, containerPort: {{ . }}, hostPort: {{ . }}, protocol: UDP }
        - { name: tcp-{{ . }}, containerPort: {{ . }}, hostPort: {{ . }} }
        {{- end }}
        {{- end }}
        {{- range $all.extraPorts }}
        - {{ toJson . }}
        {{- end }}
      # A new node listens only once it has joined.
      startupProbe: { httpGet: { path: /healthz, port: http }, periodSeconds: 1, failureThreshold: 300 }
      livenessProbe: { httpGet: { path: /healthz, port: http }, timeoutSeconds: 5 }
      readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 1, failureThreshold: 2 }
      {{- if $stopDelay }}
      lifecycle: { preStop: { sleep: { seconds: {{ $stopDelay }} } } }
      {{- end }}
      resources: {{- toYaml .own.resources | nindent 8 }}
      securityContext:
        readOnlyRootFilesystem: true
        allowPrivilegeEscalation: false
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /data }
        - { name: config, mountPath: /config, readOnly: true }
        {{- range $all.extraVolumeMounts }}
        - {{ toJson . }}
        {{- end }}
  volumes:
    {{- range $all.extraVolumes }}
    - {{ toJson . }}
    {{- end }}
    - name: config
      secret:
        secretName: {{ $name }}
        items: [{ key: headwater.toml, path: headwater.toml }]
    {{- if not $isOrigin }}
    - { name: data, emptyDir: {} }
    {{- end }}
{{- end }}
