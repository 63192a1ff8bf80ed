apiVersion: v2
name: p2p-cluster
description: Three trackers, and an agent on each node that keeps models and data sets there
type: application
version: 0.11.0
appVersion: 0.11.0
kubeVersion: ">=1.26.0-0"
