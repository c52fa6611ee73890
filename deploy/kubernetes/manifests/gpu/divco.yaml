# Written by deploy/kubernetes/manifests/render. To change it, edit the chart, then run that script.
---
# Source: divco/templates/network-policies.yaml
# These policies deny all traffic that they don't list. They don't concern other pods of the namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-servers
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: divco}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [gateway, control, worker]}
  policyTypes: [Ingress, Egress]
  ingress:
    # Health and metrics. The kubelet can always probe its own pods.
    - ports: [{protocol: TCP, port: admin}]
      from:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: "monitoring"}}
  egress:
    # DNS at any address: with NodeLocal DNSCache, the resolver has an address of the node, which no selector matches.
    - ports: [{protocol: UDP, port: 53}, {protocol: TCP, port: 53}]
    # Traces, metrics and logs (OTLP).
    - ports: [{protocol: TCP, port: 4317}, {protocol: TCP, port: 4318}]
      to:
        - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: "monitoring"}}
    - ports: [{protocol: TCP, port: redis}]
      to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [redis]}
---
# Source: divco/templates/network-policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-gateways
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: divco}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [gateway]}
  policyTypes: [Ingress, Egress]
  ingress:
    # Everybody may reach the API, which asks for a token.
    - ports: [{protocol: TCP, port: api}]
  egress:
    - ports: [{protocol: TCP, port: clients}]
      to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [control, worker]}
---
# Source: divco/templates/network-policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-silos
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: divco}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [control, worker]}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: silo}, {protocol: TCP, port: exchange}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [control, worker]}
    - ports: [{protocol: TCP, port: clients}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [gateway]}
  egress:
    - ports: [{protocol: TCP, port: silo}, {protocol: TCP, port: exchange}]
      to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [control, worker]}
---
# Source: divco/templates/network-policies.yaml
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: divco-redis
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: divco}
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: In, values: [redis]}
  policyTypes: [Ingress, Egress]
  ingress:
    - ports: [{protocol: TCP, port: redis}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: divco}
            matchExpressions:
              - {key: app.kubernetes.io/component, operator: In, values: [gateway, control, worker]}

---
# Source: divco/templates/disruption-budgets.yaml
# Evict one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: divco-gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: gateway
---
# Source: divco/templates/disruption-budgets.yaml
# Evict one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: divco-control
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: control
---
# Source: divco/templates/disruption-budgets.yaml
# Evict one pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: divco-worker
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: worker

---
# Source: divco/templates/service-account.yaml
# An account without rights or tokens, because no pod uses the Kubernetes API.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: divco
automountServiceAccountToken: false

---
# Source: divco/templates/gateway.yaml
apiVersion: v1
kind: Service
metadata:
  name: divco-gateway
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: gateway
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: gateway
  ports:
    - {name: api, port: 7400, targetPort: api}

---
# Source: divco/templates/redis.yaml
apiVersion: v1
kind: Service
metadata:
  name: divco-redis
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: redis
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: redis
  ports:
    - {name: redis, port: 6379, targetPort: redis}

---
# Source: divco/templates/control.yaml
# Silos without devices. They run the grains that must keep running when workers start and stop.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-control
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: control
spec:
  replicas: 2
  # Silos of different versions can't share a cluster, so a rolling update would never end.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: control
  template:
    metadata:
      labels:
        app.kubernetes.io/name: divco
        app.kubernetes.io/component: control
    spec:
      serviceAccountName: divco
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
      terminationGracePeriodSeconds: 340
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: divco
              app.kubernetes.io/component: control
      containers:
        - name: server
          image: divco-cluster:0.3.1
          imagePullPolicy: IfNotPresent
          command: [/app/divco, serve, --no-restart]
          args:
            - --role=silo
            - --listen=$(DIVCO_SERVER_ADVERTISE)
            - --devices=cpu:0
          env:
            - {name: DIVCO_SERVER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: DIVCO_SERVER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_ADMIN_LISTEN, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_TLS, value: /etc/divco/tls}
            - {name: DIVCO_SERVER_REDIS, value: "divco-redis:6379"}
            - {name: DIVCO_SERVER_REDIS_USER, value: "divco"}
            - {name: DIVCO_SERVER_REDIS_PASSWORD_FILE, value: /etc/divco/redis/password}
            - {name: DIVCO_SERVER_REDIS_CA, value: /etc/divco/redis/ca.crt}
            - {name: DIVCO_SERVER_RESULTS, value: /results}
            # Prepared images. On the shared volume, one pod prepares them for all, and they outlive the pods.
            - {name: DIVCO_CACHE, value: /results/.cache}
            - {name: DIVCO_DATA, value: /usr/share/datasets}
            # Without this, a pod that requests no GPU sees all GPUs of its node.
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          ports:
            - {name: admin, containerPort: 7402}
            - {name: exchange, containerPort: 7401}
            - {name: silo, containerPort: 7403}
            - {name: clients, containerPort: 7404}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              cpu: 2
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 512Mi
          # Plain HTTP, because the kubelet has no client certificate for TLS.
          startupProbe:
            httpGet: {path: /health/startup, port: admin}
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: tls, mountPath: /etc/divco/tls, readOnly: true}
            - {name: redis, mountPath: /etc/divco/redis, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: results, mountPath: /results}
      volumes:
        - name: tls
          secret:
            secretName: divco-tls
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
              - {key: silo.crt, path: silo.crt}
              - {key: silo.key, path: silo.key}
              - {key: api.crt, path: api.crt}
              - {key: api.key, path: api.key}
        - name: redis
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: divco-redis, items: [{key: password, path: password}]}
              - secret: {name: divco-redis-tls, items: [{key: ca.crt, path: ca.crt}]}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: results
          persistentVolumeClaim: {claimName: "divco-checkpoints"}

---
# Source: divco/templates/gateway.yaml
# Serves only the API, as a client of the silos. You can scale it and restart it at any time.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-gateway
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: gateway
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: divco
        app.kubernetes.io/component: gateway
    spec:
      serviceAccountName: divco
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
      terminationGracePeriodSeconds: 340
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: divco
              app.kubernetes.io/component: gateway
      # Otherwise the kubelet creates this folder, and the gateway may not be allowed to write to it.
      initContainers:
        - name: create-uploads
          image: divco-cluster:0.3.1
          imagePullPolicy: IfNotPresent
          command: [mkdir, -p, /results/.uploads]
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              cpu: 2
              memory: 16Gi
            requests:
              cpu: 250m
              memory: 256Mi
          volumeMounts:
            - {name: results, mountPath: /results}
      containers:
        - name: server
          image: divco-cluster:0.3.1
          imagePullPolicy: IfNotPresent
          command: [/app/divco, serve, --no-restart]
          # Listen on all addresses, because kubectl port-forward connects over loopback.
          args: [--role, gateway, --listen, 0.0.0.0, --tokens, /etc/divco/access/tokens]
          env:
            - {name: DIVCO_SERVER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: DIVCO_SERVER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_ADMIN_LISTEN, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_TLS, value: /etc/divco/tls}
            - {name: DIVCO_SERVER_REDIS, value: "divco-redis:6379"}
            - {name: DIVCO_SERVER_REDIS_USER, value: "divco"}
            - {name: DIVCO_SERVER_REDIS_PASSWORD_FILE, value: /etc/divco/redis/password}
            - {name: DIVCO_SERVER_REDIS_CA, value: /etc/divco/redis/ca.crt}
            - {name: DIVCO_SERVER_RESULTS, value: /results}
            # Prepared images. On the shared volume, one pod prepares them for all, and they outlive the pods.
            - {name: DIVCO_CACHE, value: /results/.cache}
            - {name: DIVCO_DATA, value: /usr/share/datasets}
            # Without this, a pod that requests no GPU sees all GPUs of its node.
            - {name: NVIDIA_VISIBLE_DEVICES, value: void}
          ports:
            - {name: admin, containerPort: 7402}
            - {name: api, containerPort: 7400}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              cpu: 2
              memory: 16Gi
            requests:
              cpu: 250m
              memory: 256Mi
          # Plain HTTP, because the kubelet has no client certificate for TLS.
          startupProbe:
            httpGet: {path: /health/startup, port: admin}
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          # Wait until no Service sends requests here.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          volumeMounts:
            - {name: tls, mountPath: /etc/divco/tls, readOnly: true}
            - {name: redis, mountPath: /etc/divco/redis, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: access, mountPath: /etc/divco/access, readOnly: true}
            # A gateway stores uploads, but can't change results.
            - {name: results, mountPath: /results, readOnly: true}
            - {name: results, mountPath: /results/.uploads, subPath: .uploads}
      volumes:
        - name: tls
          secret:
            secretName: divco-tls
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
              - {key: silo.crt, path: silo.crt}
              - {key: silo.key, path: silo.key}
              - {key: api.crt, path: api.crt}
              - {key: api.key, path: api.key}
        - name: redis
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: divco-redis, items: [{key: password, path: password}]}
              - secret: {name: divco-redis-tls, items: [{key: ca.crt, path: ca.crt}]}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: results
          persistentVolumeClaim: {claimName: "divco-checkpoints"}
        - name: access
          secret: {secretName: divco-tokens, defaultMode: 0440, items: [{key: tokens, path: tokens}]}
---
# Source: divco/templates/worker.yaml
# Silos with devices.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: divco-worker
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: worker
spec:
  replicas: 2
  # Silos of different versions can't share a cluster, so a rolling update would never end.
  strategy: {type: Recreate}
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: worker
  template:
    metadata:
      labels:
        app.kubernetes.io/name: divco
        app.kubernetes.io/component: worker
    spec:
      serviceAccountName: divco
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      tolerations:
        - effect: NoSchedule
          key: nvidia.com/gpu
          operator: Exists
      # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
      terminationGracePeriodSeconds: 340
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: divco
              app.kubernetes.io/component: worker
      containers:
        - name: server
          image: divco-cluster-cuda:0.3.1
          imagePullPolicy: IfNotPresent
          command: [/app/divco, serve, --no-restart]
          args:
            - --role=silo
            - --listen=$(DIVCO_SERVER_ADVERTISE)
            - --devices=cuda:all
          env:
            - {name: DIVCO_SERVER_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: DIVCO_SERVER_ADVERTISE, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_ADMIN_LISTEN, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: DIVCO_SERVER_TLS, value: /etc/divco/tls}
            - {name: DIVCO_SERVER_REDIS, value: "divco-redis:6379"}
            - {name: DIVCO_SERVER_REDIS_USER, value: "divco"}
            - {name: DIVCO_SERVER_REDIS_PASSWORD_FILE, value: /etc/divco/redis/password}
            - {name: DIVCO_SERVER_REDIS_CA, value: /etc/divco/redis/ca.crt}
            - {name: DIVCO_SERVER_RESULTS, value: /results}
            # Prepared images. On the shared volume, one pod prepares them for all, and they outlive the pods.
            - {name: DIVCO_CACHE, value: /results/.cache}
            - {name: DIVCO_DATA, value: /usr/share/datasets}
          ports:
            - {name: admin, containerPort: 7402}
            - {name: exchange, containerPort: 7401}
            - {name: silo, containerPort: 7403}
            - {name: clients, containerPort: 7404}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              cpu: 32
              memory: 128Gi
              nvidia.com/gpu: 8
            requests:
              cpu: 32
              memory: 128Gi
              nvidia.com/gpu: 8
          # Plain HTTP, because the kubelet has no client certificate for TLS.
          startupProbe:
            httpGet: {path: /health/startup, port: admin}
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /health/ready, port: admin}
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet: {path: /health/live, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - {name: tls, mountPath: /etc/divco/tls, readOnly: true}
            - {name: redis, mountPath: /etc/divco/redis, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            - {name: results, mountPath: /results}
      volumes:
        - name: tls
          secret:
            secretName: divco-tls
            defaultMode: 0440
            items:
              - {key: ca.crt, path: ca.crt}
              - {key: silo.crt, path: silo.crt}
              - {key: silo.key, path: silo.key}
              - {key: api.crt, path: api.crt}
              - {key: api.key, path: api.key}
        - name: redis
          projected:
            defaultMode: 0440
            sources:
              - secret: {name: divco-redis, items: [{key: password, path: password}]}
              - secret: {name: divco-redis-tls, items: [{key: ca.crt, path: ca.crt}]}
        - name: tmp
          emptyDir: {sizeLimit: 1Gi}
        - name: results
          persistentVolumeClaim: {claimName: "divco-checkpoints"}

---
# Source: divco/templates/redis.yaml
# Stores membership, reminders and the grains' records. While it's down, training continues and decisions wait.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: divco-redis
  labels:
    app.kubernetes.io/name: divco
    app.kubernetes.io/component: redis
spec:
  replicas: 1
  serviceName: divco-redis
  selector:
    matchLabels:
      app.kubernetes.io/name: divco
      app.kubernetes.io/component: redis
  template:
    metadata:
      labels:
        app.kubernetes.io/name: divco
        app.kubernetes.io/component: redis
    spec:
      serviceAccountName: divco
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: redis
          image: docker.io/library/redis:7.2.17-bookworm
          command: [redis-server]
          args: [
            # Write every decision to disk before the servers act on it. There are few decisions, so this hardly takes time.
            --dir, /data, --appendonly, "yes", --appendfsync, always, --save, "",
            # Never evict records to free memory.
            --maxmemory-policy, noeviction,
            # Accept only TLS.
            --bind, $(POD_IP), --port, "0", --tls-port, "6379", --tls-auth-clients, "no",
            --tls-cert-file, /etc/redis/tls/api.crt, --tls-key-file, /etc/redis/tls/api.key, --tls-ca-cert-file, /etc/redis/tls/ca.crt,
            # The default user has no password, and may only send PING. In protected mode, Redis would therefore refuse all other pods.
            --aclfile, /etc/redis/access/users.acl, --protected-mode, "no"]
          env:
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
          ports:
            - {name: redis, containerPort: 6379}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          resources:
            limits:
              cpu: 1
              memory: 1Gi
            requests:
              cpu: 250m
              memory: 256Mi
          startupProbe:
            exec: {command: [redis-cli, -h, divco-redis-0, --tls, --cacert, /etc/redis/tls/ca.crt, -e, ping]}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 150
          readinessProbe:
            exec: {command: [redis-cli, -h, divco-redis-0, --tls, --cacert, /etc/redis/tls/ca.crt, -e, ping]}
            periodSeconds: 5
            timeoutSeconds: 5
          livenessProbe:
            exec: {command: [redis-cli, -h, divco-redis-0, --tls, --cacert, /etc/redis/tls/ca.crt, -e, ping]}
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
  # Kubernetes keeps this claim when the StatefulSet is deleted.
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
