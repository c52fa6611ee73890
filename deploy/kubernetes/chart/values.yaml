image:
  repository: divco-cluster    # with your registry, such as registry.example.com/divco-cluster. Workers with GPUs add -cuda to this name
  tag: ""                      # default: this chart's version
  pullPolicy: IfNotPresent
imagePullSecrets: []           # such as [{name: my-registry}]

env: []                        # more variables for all servers, such as [{name: OTEL_EXPORTER_OTLP_ENDPOINT, value: "http://otel.monitoring:4317"}]

storage:                       # the results: checkpoints, metrics, pictures and uploads. 'helm uninstall' keeps this claim
  existingClaim: ""            # a PersistentVolumeClaim that you created; the chart then creates none
  class: ""                    # default: the cluster's default class
  accessMode: ReadWriteMany    # with a single node, ReadWriteOnce works too
  size: 200Gi

datasets:
  claim: ""                    # your PersistentVolumeClaim with images. A sweep names a folder in it: dataset: {path: shared/shoes}

python:                        # steps in Python, own metrics, InceptionV3 and LPIPS; they run in the workers
  allowCode: false             # true: every submitter can run any code in the workers' pods, and read their Secrets; see SECURITY.md
  image: ""                    # the workers' image with your packages, such as registry.example.com/my-divco:1; derive it from the version of the others
  mounts: []                   # your claims with data and base models, mounted read-only, such as [{claim: my-data, path: /data}]
  scratch: 20Gi                # room in /tmp, which is also the home folder. A pod that needs more is evicted
  sharedMemory: 1Gi            # room in /dev/shm, for your libraries; divco needs none. What is used counts as the pod's memory

# Gateway, control, worker and redis also take nodeSelector, tolerations, affinity, priorityClassName and podAnnotations.
gateway:
  replicas: 2
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {cpu: 2, memory: 16Gi}   # a gateway loads each uploaded network once, to test it
  service:
    type: ClusterIP
    annotations: {}

control:
  replicas: 2
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {cpu: 2, memory: 1Gi}

worker:
  replicas: 2                  # one for each GPU node. With elastic.enabled, the most that run at once
  gpus: 8                      # all GPUs of a node, because GPUs of one worker exchange gradients directly. 0: train on CPUs
  cpus: 4                      # with gpus: 0, the number of cores; each is a device
  resources: {}                # default limits: 4 cores and 16 GiB for each GPU, or 2 GiB for each core; default requests: the limits

redis:
  address: ""                  # host:port of a Redis that you run elsewhere; its password and ca.crt are in the Secrets divco-redis and divco-redis-tls
  user: default                # with address: the user for that Redis
  image: docker.io/library/redis:7.2.17-bookworm
  storage: {class: "", size: 10Gi}
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {cpu: 1, memory: 1Gi}

ingress:
  host: ""                     # the API's name outside of the cluster; without one, there is no Ingress
  className: ""
  annotations: {}
  tlsSecret: ""                # the Secret with the Ingress' own certificate; not needed if the Ingress passes TLS through

monitoring:
  enabled: false               # metrics and a PodMonitor; needs the Prometheus operator
  namespace: monitoring        # only pods of this namespace may read metrics, and receive traces and logs
  labels: {release: kube-prometheus-stack}   # the labels by which your Prometheus selects a PodMonitor

elastic:
  enabled: false               # workers start and stop with demand; needs KEDA, and monitoring.enabled
  prometheus: http://prometheus-operated.monitoring:9090
  queue: ""                    # the LocalQueue of Kueue in which workers wait for their GPUs
