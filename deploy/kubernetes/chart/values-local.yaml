# For a cluster with a single node and without GPUs, such as kind or minikube on a laptop.
storage: {accessMode: ReadWriteOnce, size: 20Gi}
gateway:
  replicas: 1
  podTemplate:
    spec:
      containers: [{name: server, resources: {requests: {cpu: 100m}}}]
control:
  replicas: 1
  podTemplate:
    spec:
      containers: [{name: server, resources: {requests: {cpu: 100m, memory: 256Mi}}}]
worker:
  gpus: 0
  cpus: 1
  scratchGigabytes: 5
  podTemplate:
    spec:
      containers: [{name: server, resources: {requests: {cpu: 500m, memory: 1Gi}}}]
