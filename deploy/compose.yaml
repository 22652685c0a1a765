# Three origins and two relays on one machine, open to whoever reaches their ports:
#   export JOIN_SECRET=$(openssl rand -hex 24) RELAY_SECRET=$(openssl rand -hex 24)
#   docker compose -f deploy/compose.yaml up --build
# The ports are on loopback. For others, set ADDRESS to one of this machine's.
name: headwater

x-node: &node
  image: headwater
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  restart: unless-stopped
  stop_grace_period: 15s
  ulimits:
    nofile: 65536

x-settings: &settings
  HEADWATER_AUTH__OPEN: "true"
  HEADWATER_WEBRTC__PUBLIC_ADDRESSES: ${ADDRESS:-127.0.0.1}
  HEADWATER_CLUSTER__LISTEN: 0.0.0.0:4443
  HEADWATER_CLUSTER__JOIN_URL: http://origins:8080
  HEADWATER_CLUSTER__RELAY_SECRET: ${RELAY_SECRET:-${JOIN_SECRET}}

x-origin-settings: &origin-settings
  <<: *settings
  HEADWATER_CLUSTER__JOIN_SECRET: ${JOIN_SECRET:?set it to a random text}
  HEADWATER_CLUSTER__FIRST: origin-1

services:
  origin-1:
    <<: *node
    pull_policy: build
    build: { context: .., dockerfile: deploy/Dockerfile }
    environment:
      <<: *origin-settings
      HEADWATER_CLUSTER__NAME: origin-1
      HEADWATER_CLUSTER__ADVERTISE: origin-1:4443
      HEADWATER_CLUSTER__HTTP: http://${ADDRESS:-127.0.0.1}:8080
      HEADWATER_WEBRTC__LISTEN: 0.0.0.0:8189
    networks: { default: { aliases: [origins] } }
    volumes: ["origin-1:/data"]
    ports:
      - ${ADDRESS:-127.0.0.1}:8080:8080
      - ${ADDRESS:-127.0.0.1}:8189:8189
      - ${ADDRESS:-127.0.0.1}:8189:8189/udp
      - ${ADDRESS:-127.0.0.1}:1935:1935
      - ${ADDRESS:-127.0.0.1}:8890:8890/udp
  origin-2:
    <<: *node
    depends_on: [origin-1]
    environment:
      <<: *origin-settings
      HEADWATER_CLUSTER__NAME: origin-2
      HEADWATER_CLUSTER__ADVERTISE: origin-2:4443
      HEADWATER_CLUSTER__HTTP: http://${ADDRESS:-127.0.0.1}:8081
      HEADWATER_WEBRTC__LISTEN: 0.0.0.0:8190
    networks: { default: { aliases: [origins] } }
    volumes: ["origin-2:/data"]
    ports:
      - ${ADDRESS:-127.0.0.1}:8081:8080
      - ${ADDRESS:-127.0.0.1}:8190:8190
      - ${ADDRESS:-127.0.0.1}:8190:8190/udp
      - ${ADDRESS:-127.0.0.1}:1936:1935
      - ${ADDRESS:-127.0.0.1}:8891:8890/udp
  origin-3:
    <<: *node
    depends_on: [origin-1]
    environment:
      <<: *origin-settings
      HEADWATER_CLUSTER__NAME: origin-3
      HEADWATER_CLUSTER__ADVERTISE: origin-3:4443
      HEADWATER_CLUSTER__HTTP: http://${ADDRESS:-127.0.0.1}:8082
      HEADWATER_WEBRTC__LISTEN: 0.0.0.0:8191
    networks: { default: { aliases: [origins] } }
    volumes: ["origin-3:/data"]
    ports:
      - ${ADDRESS:-127.0.0.1}:8082:8080
      - ${ADDRESS:-127.0.0.1}:8191:8191
      - ${ADDRESS:-127.0.0.1}:8191:8191/udp
      - ${ADDRESS:-127.0.0.1}:1937:1935
      - ${ADDRESS:-127.0.0.1}:8892:8890/udp
  relay-1:
    <<: *node
    depends_on: [origin-1]
    environment:
      <<: *settings
      HEADWATER_CLUSTER__ROLE: relay
      HEADWATER_CLUSTER__NAME: relay-1
      HEADWATER_CLUSTER__ADVERTISE: relay-1:4443
      HEADWATER_CLUSTER__HTTP: http://${ADDRESS:-127.0.0.1}:8083
      HEADWATER_WEBRTC__LISTEN: 0.0.0.0:8192
    volumes: ["relay-1:/data"]
    ports:
      - ${ADDRESS:-127.0.0.1}:8083:8080
      - ${ADDRESS:-127.0.0.1}:8192:8192
      - ${ADDRESS:-127.0.0.1}:8192:8192/udp
  relay-2:
    <<: *node
    depends_on: [origin-1]
    environment:
      <<: *settings
      HEADWATER_CLUSTER__ROLE: relay
      HEADWATER_CLUSTER__NAME: relay-2
      HEADWATER_CLUSTER__ADVERTISE: relay-2:4443
      HEADWATER_CLUSTER__HTTP: http://${ADDRESS:-127.0.0.1}:8084
      HEADWATER_WEBRTC__LISTEN: 0.0.0.0:8193
    volumes: ["relay-2:/data"]
    ports:
      - ${ADDRESS:-127.0.0.1}:8084:8080
      - ${ADDRESS:-127.0.0.1}:8193:8193
      - ${ADDRESS:-127.0.0.1}:8193:8193/udp

volumes:
  origin-1:
  origin-2:
  origin-3:
  relay-1:
  relay-2:
