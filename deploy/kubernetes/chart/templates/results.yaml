{{- if not .Values.storage.existingClaim }}
# The results folder. All pods on all nodes write to it, so the storage class must support ReadWriteMany: NFS, CephFS, EFS,
# Azure Files and Filestore do, most disks don't. Deleting this claim usually erases all checkpoints.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: divco-checkpoints
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [{{ .Values.storage.accessMode }}]
  {{- with .Values.storage.class }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ .Values.storage.size }}}
{{- end }}
