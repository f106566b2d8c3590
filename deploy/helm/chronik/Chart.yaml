apiVersion: v2
name: chronik
description: A broker that is compatible with Apache Kafka, in one small binary
type: application
version: 1.2.0
appVersion: 1.2.0
kubeVersion: ">=1.31.0-0"
