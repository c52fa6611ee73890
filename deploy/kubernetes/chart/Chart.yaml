apiVersion: v2
name: divco
description: Trains and tunes generative models on the GPUs of a cluster
version: 0.3.1
appVersion: 0.3.1
kubeVersion: ">=1.30.0-0"
