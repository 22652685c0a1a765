image:
  # Your build of deploy/Dockerfile.
  repository: headwater
  # By default the chart's appVersion.
  tag: ""
  # Such as [{ name: registry }].
  pullSecrets: []

# Every node's configuration file. Without [auth], the nodes refuse all clients.
config: ""

webrtc:
  # How viewers reach a pod's WebRTC port:
  #   hostPort      one UDP and TCP port of the machine; one pod per machine
  #   hostNetwork   the machine's network; one pod per machine
  #   loadBalancer  port 3190N of one address leads to origin N; relays then serve HTTP alone
  mode: hostPort
  # The address that viewers send to. With loadBalancer, the balancer's. $(HOST_IP) is a private address
  # in most clouds, so use loadBalancer there. If each Service has its own balancer, a list of all their IP addresses.
  publicAddress: $(HOST_IP)
  # Ports from 8189, one for each core that WebRTC may use. With loadBalancer always 1.
  workers: 1
  # For each origin's Service with loadBalancer. NodePort suits a balancer of your own in front of the
  # machines. It takes the same keys as ingest.
  service:
    type: NodePort
    annotations: {}

# Where viewers reach one pod by HTTP, to fail over to it. $(POD_NAME) and $(HOST_IP) are replaced, and with
# loadBalancer $(POD_INDEX).
# By default port 8080 of its machine, or with loadBalancer port 3180N of the balancer.
publicUrl: ""

# For every pod, as in a pod's spec: a certificate's Secret and the HTTPS port, for example.
extraEnv: []
extraPorts: []
extraVolumes: []
extraVolumeMounts: []

origins:
  # 1, 3 or 5.
  replicas: 3
  # Cannot change after the installation. The recording spool takes up to three quarters, unless you set its size.
  storage: 2Gi
  storageClass: ""
  resources:
    requests: { cpu: "1", memory: 1Gi }
    limits: { memory: 1Gi }
  nodeSelector: {}

relays:
  replicas: 2
  resources:
    requests: { cpu: "1", memory: 1Gi }
    limits: { memory: 1Gi }
  nodeSelector: {}
  # HTTP, for a CDN or an ingress's /hls/ and /dash/. It takes the same keys as ingest.
  service:
    type: ClusterIP
    annotations: {}
  autoscaling:
    # Needs the pods' headwater_load_ratio in the custom metrics API, as by prometheus-adapter.
    enabled: false
    maxReplicas: 20
    load: 600m
    # Relays are also added while the sum of all pods' headwater_unmet_viewers, or headwater_unmet_transcoding_cores,
    # is above these, such as 10 and 100m. Each needs its metric in the external metrics API.
    unmetViewers: null
    unmetTranscodingCores: null

# RTMP, SRT and WHIP, to any origin.
ingest:
  # ClusterIP, NodePort or LoadBalancer.
  type: ClusterIP
  annotations: {}
  # Local keeps clients' addresses, but only machines with a pod answer. With Cluster all do.
  # By default Local, except that an installed NodePort keeps its policy.
  externalTrafficPolicy: ""
  # AWS refuses ClientIP.
  sessionAffinity: None
  # The rest is for LoadBalancer. The class cannot change later, and AWS refuses loadBalancerIP.
  loadBalancerClass: ""
  loadBalancerIP: ""
  loadBalancerSourceRanges: []
  # true: one balancer for TCP and UDP. false: UDP gets a second Service, whose name ends in -udp.
  # By default false, except that a balancer which already serves both keeps them.
  mixedProtocols: null

# HTTP, to any node that serves WebRTC. It takes the same keys as ingest.
http:
  type: ClusterIP
  annotations: {}

# Further annotations for single Services, by their name after the release's: { origin-0-udp: { KEY: VALUE } }.
serviceAnnotations: {}

# How long a pod serves on before it drains, so that balancers stop sending to it first. By default 30 if ingest,
# http or relays.service is a LoadBalancer, and otherwise 0. Without effect before Kubernetes 1.30.
stopDelaySeconds: null
