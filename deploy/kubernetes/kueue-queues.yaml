# An example for the cluster's administrator: a queue with 32 GPUs, which other teams' queues of the cohort can borrow while they are free.
apiVersion: kueue.x-k8s.io/v1beta2
kind: ResourceFlavor
metadata:
  name: gpu-nodes
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: ClusterQueue
metadata:
  name: divco
spec:
  cohortName: gpus
  namespaceSelector:
    matchLabels:
      kubernetes.io/metadata.name: divco
  preemption:
    reclaimWithinCohort: Any
  resourceGroups:
    - coveredResources: [cpu, memory, ephemeral-storage, nvidia.com/gpu]
      flavors:
        - name: gpu-nodes
          resources:
            - {name: cpu, nominalQuota: 128}
            - {name: memory, nominalQuota: 512Gi}
            - {name: ephemeral-storage, nominalQuota: 1T}
            - {name: nvidia.com/gpu, nominalQuota: 32}
---
apiVersion: kueue.x-k8s.io/v1beta2
kind: LocalQueue
metadata:
  name: divco
  namespace: divco
spec:
  clusterQueue: divco
