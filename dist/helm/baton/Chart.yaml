apiVersion: v2
name: baton
description: Controllers, nameservers and replicated brokers that speak RocketMQ's protocols
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.27.0-0"
