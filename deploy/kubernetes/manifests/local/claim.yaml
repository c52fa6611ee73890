# Written by deploy/kubernetes/manifests/render. To change it, edit the chart, then run that script.
---
# Source: divco/templates/results.yaml
# The results folder. All pods on all nodes write to it, so the storage class must support ReadWriteMany: NFS, CephFS, EFS,
# Azure Files and Filestore do, most disks don't. Deleting this claim usually erases all checkpoints.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: divco-checkpoints
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 20Gi}
