apiVersion: v2
name: headwater
description: An origin cluster for low-latency live video, with relays that scale.
type: application
version: 0.1.1
appVersion: 0.1.1
kubeVersion: ">=1.28.0-0"
