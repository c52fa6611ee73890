apiVersion: apps/v1
kind: Deployment
metadata:
  name: any
spec:
  template:
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than any shutdown, which usually takes seconds. A worker may use 5 minutes to save its state, and 20 s for the rest.
      terminationGracePeriodSeconds: 340
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: server
          imagePullPolicy: IfNotPresent
          command: [/app/divco, serve, --no-restart]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: DIVCO_SERVER_CONFIG
              value: /etc/divco/config/server.json
            # Prepared images. On the shared volume, one pod prepares them for all, and they outlive the pods.
            - name: DIVCO_CACHE
              value: /results/.cache
            - name: DIVCO_SERVER_NAME
              value: $(POD_NAME)
            - name: DIVCO_SERVER_ADVERTISE
              value: $(POD_IP)
            - name: DIVCO_SERVER_ADMIN_LISTEN
              value: $(POD_IP)
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          # Plain HTTP, because the kubelet has no client certificate for TLS.
          startupProbe:
            httpGet:
              path: /health/startup
              port: admin
            periodSeconds: 5
            failureThreshold: 60
          readinessProbe:
            httpGet:
              path: /health/ready
              port: admin
            periodSeconds: 5
            timeoutSeconds: 4
          livenessProbe:
            httpGet:
              path: /health/live
              port: admin
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            - name: config
              mountPath: /etc/divco/config
              readOnly: true
            - name: tls
              mountPath: /etc/divco/tls
              readOnly: true
            - name: redis
              mountPath: /etc/divco/redis
              readOnly: true
            - name: results
              mountPath: /results
            - name: tmp
              mountPath: /tmp
      volumes:
        - name: config
          configMap:
            name: divco-server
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
              - secret:
                  name: divco-redis
                  items:
                    - {key: password, path: password}
              - secret:
                  name: divco-redis-tls
                  items:
                    - {key: ca.crt, path: ca.crt}
        - name: results
          persistentVolumeClaim:
            claimName: divco-checkpoints
        - name: tmp
          emptyDir:
            sizeLimit: 1Gi
