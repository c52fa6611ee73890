{{- if not .Values.redis.address }}
# Stores membership, reminders and the grains' records. While it's down, training continues and decisions wait.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: divco-redis
  labels:
    {{- include "divco.labels" "redis" | nindent 4 }}
spec:
  replicas: 1
  serviceName: divco-redis
  selector:
    matchLabels:
      {{- include "divco.labels" "redis" | nindent 6 }}
  template:
    {{- include "divco.mergePod" (list (include "divco.redisDefaults" .) (list .Values.redis.podTemplate)) | nindent 4 }}
  # Kubernetes keeps this claim when the StatefulSet is deleted.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.redis.storage.class }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.redis.storage.size }}}
---
apiVersion: v1
kind: Service
metadata:
  name: divco-redis
  labels:
    {{- include "divco.labels" "redis" | nindent 4 }}
spec:
  clusterIP: None
  selector:
    {{- include "divco.labels" "redis" | nindent 4 }}
  ports:
    - {name: redis, port: 6379, targetPort: redis}
{{- end }}

{{- define "divco.redisDefaults" -}}
{{- include "divco.pod" (list .Values (include "divco.labels" "redis") 999) }}
  containers:
    - name: redis
      image: {{ .Values.redis.image }}
      command: [redis-server]
      args: [
        # Write every decision to disk before the servers act on it. There are few decisions, so this hardly takes time.
        --dir, /data, --appendonly, "yes", --appendfsync, always, --save, "",
        # Never evict records to free memory. The servers compare the use with the limit, for an alert.
        --maxmemory, $(MEMORY_LIMIT), --maxmemory-policy, noeviction,
        # Accept only TLS.
        --bind, $(POD_IP), --port, "0", --tls-port, "6379", --tls-auth-clients, "no",
        --tls-cert-file, /etc/redis/tls/api.crt, --tls-key-file, /etc/redis/tls/api.key, --tls-ca-cert-file, /etc/redis/tls/ca.crt,
        # The default user has no password, and may only send PING. In protected mode, Redis would therefore refuse all other pods.
        --aclfile, /etc/redis/access/users.acl, --protected-mode, "no"]
      env:
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: MEMORY_LIMIT, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
      ports:
        - {name: redis, containerPort: 6379}
      {{- include "divco.restricted" . | nindent 6 }}
      resources:
        requests: {cpu: 250m, memory: 256Mi}
        limits: {cpu: 1, memory: 1Gi}
      {{- $ping := "[redis-cli, -h, divco-redis-0, --tls, --cacert, /etc/redis/tls/ca.crt, -e, ping]" }}
      startupProbe:
        exec: {command: {{ $ping }}}
        periodSeconds: 2
        timeoutSeconds: 5
        failureThreshold: 150
      readinessProbe:
        exec: {command: {{ $ping }}}
        periodSeconds: 5
        timeoutSeconds: 5
      livenessProbe:
        exec: {command: {{ $ping }}}
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      volumeMounts:
        - {name: tls, mountPath: /etc/redis/tls, readOnly: true}
        - {name: access, mountPath: /etc/redis/access, readOnly: true}
        - {name: data, mountPath: /data}
  volumes:
    - name: tls
      secret:
        secretName: divco-redis-tls
        defaultMode: 0440
        items:
          - {key: ca.crt, path: ca.crt}
          - {key: api.crt, path: api.crt}
          - {key: api.key, path: api.key}
    - name: access
      secret: {secretName: divco-redis, defaultMode: 0440, items: [{key: users.acl, path: users.acl}]}
{{- end }}
