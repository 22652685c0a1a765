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
  # in most clouds, so use loadBalancer there.
  publicAddress: $(HOST_IP)
  # Ports from 8189, one for each core that WebRTC may use. With loadBalancer always 1.
  workers: 1
  # For each origin's Service with loadBalancer. NodePort suits a balancer of your own in front of the
  # machines; LoadBalancer needs your cloud's annotations for sharing one address.
  service:
    type: NodePort
    annotations: {}

# Where viewers reach one pod by HTTP, to fail over to it. $(POD_NAME) and $(HOST_IP) are replaced.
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
  autoscaling:
    # Needs the pods' headwater_load_ratio in the custom metrics API, as by prometheus-adapter.
    enabled: false
    maxReplicas: 20
    load: 600m

# RTMP and SRT, to any origin.
ingest:
  type: ClusterIP
  annotations: {}

# HTTP, to any node that serves WebRTC.
http:
  type: ClusterIP
  annotations: {}
