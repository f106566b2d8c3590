apiVersion: v2
name: chronik
description: Apache Kafka, node for node, in one small binary
type: application
version: 1.0.0-rc.1
appVersion: 1.0.0-rc.1
kubeVersion: ">=1.31.0-0"
