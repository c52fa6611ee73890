# Written by deploy/observability/rules. To change a rule, edit prometheus/recording.yaml or prometheus/alerts.yaml, then run that script.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: divco
  labels:
    release: kube-prometheus-stack # selects the object; see docs/kubernetes.md if yours has another name
spec:
  groups:
    - name: divco-recording
      rules:
        - record: device:divco_step_seconds:mean5m
          expr: >
            sum by (divco_device_id) (rate(divco_training_step_duration_seconds_sum[5m]))
            / sum by (divco_device_id) (rate(divco_training_step_duration_seconds_count[5m]))
        - record: device_phase:divco_step_seconds:share5m
          expr: >
            sum by (divco_device_id, divco_phase) (rate(divco_training_step_phase_seconds_sum[5m]))
            / on (divco_device_id) group_left sum by (divco_device_id) (rate(divco_training_step_duration_seconds_sum[5m]))
        - record: device:divco_compute_seconds:mean5m
          expr: >
            sum by (divco_device_id) (rate(divco_training_step_phase_seconds_sum{divco_phase="compute"}[5m]))
            / sum by (divco_device_id) (rate(divco_training_step_phase_seconds_count{divco_phase="compute"}[5m]))
        - record: cluster:divco_samples:rate5m
          expr: sum(rate(divco_training_samples_total[5m]))
        - record: operation:divco_exchange_wait:share5m
          expr: >
            sum by (divco_exchange_operation) (rate(divco_exchange_operation_wait_seconds_sum[5m]))
            / sum by (divco_exchange_operation) (rate(divco_exchange_operation_duration_seconds_sum[5m]))
        - record: cluster:divco_exchange_bytes:rate5m
          expr: sum(rate(divco_exchange_io_bytes_total[5m]))
        - record: cluster:divco_queue_length:sum
          expr: sum(divco_queue_length)
        - record: state:orleans_storage_write_seconds:p95_5m
          expr: >
            histogram_quantile(0.95, sum by (le, state_name) (rate(orleans_storage_write_latency_milliseconds_bucket[5m]))) / 1000
        - record: cluster:divco_queue_for_devices:sum
          expr: sum(divco_queue_length{divco_reason="devices"})
        - record: cluster:divco_free_devices:sum
          expr: sum(divco_device_count{divco_state="free"})
        - record: folder:divco_disk_free:ratio
          expr: min by (divco_folder) (divco_disk_free_bytes / divco_disk_size_bytes)
        - record: certificate:divco_certificate_left:seconds
          expr: min by (divco_certificate) (divco_certificate_expiry_seconds - time())
        - record: certificate:divco_certificate_left:ratio
          expr: min by (divco_certificate) ((divco_certificate_expiry_seconds - time()) / divco_certificate_lifetime_seconds)
    - name: divco-alerts
      rules:
        # Servers
        - alert: DivcoServerDown
          expr: up{job=~"(.+/)?divco"} == 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "the server at {{ $labels.instance }} doesn't answer"
            runbook: "Start it again: trials continue without it, or wait for its devices. If it ends at once, the last line of its log names the reason. If it hangs, kill it."
        - alert: DivcoNoServers
          expr: absent(up{job=~"(.+/)?divco"})
          for: 5m
          labels: {severity: critical}
          annotations:
            summary: "Prometheus knows no server of DivCo"
            runbook: "Check that servers run, that they have --metrics, and that the scrape job's name is divco."
        - alert: DivcoServerNotReady
          expr: divco_server_ready == 0 unless on () max(divco_records_lost) > 0
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "the server at {{ $labels.instance }} runs, but isn't part of the cluster"
            runbook: "Open /health/ready on its admin port to see the reason. Usually the network between the servers is cut, or the versions differ."
        # The metric comes from kube-state-metrics. A drain doesn't set it.
        - alert: DivcoPodEvicted
          expr: max by (namespace, pod) (max_over_time(kube_pod_status_reason{reason="Evicted", pod=~"divco-.+"}[15m])) > 0
          labels: {severity: warning}
          annotations:
            summary: "Kubernetes has evicted the pod {{ $labels.namespace }}/{{ $labels.pod }}"
            runbook: "Its trials continue elsewhere. Run kubectl describe pod to see whether the node lacked disk or memory. Free some, or raise the pod's requests. Then delete the evicted pod."

        # Records
        - alert: DivcoRedisDown
          expr: count(divco_redis_up == 0) > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "a server can't write to Redis ({{ $value }} in total)"
            runbook: "Trials continue, but no new ones start. Start Redis again with the same data, or free its disk. Never replace it with an empty one."
        # Redis needs spare memory while it rewrites its append-only file.
        - alert: DivcoRedisAlmostFull
          expr: max(divco_redis_memory_used_bytes / divco_redis_memory_limit_bytes) > 0.7
          for: 2m
          labels: {severity: warning}
          annotations:
            summary: "Redis uses {{ $value | humanizePercentage }} of its memory"
            runbook: "No trial starts when it's full. Give Redis more memory: raise its maxmemory, or the limit of its pod."
        - alert: DivcoRecordsLost
          expr: max(divco_records_lost) > 0
          labels: {severity: critical}
          annotations:
            summary: "the cluster's records are lost, so it makes no decisions"
            runbook: "Restart a control server: the sweeps come back from the results. Then continue those that were running with divco resume."
        - alert: DivcoStorageSlow
          expr: >
            state:orleans_storage_write_seconds:p95_5m > 1
            unless on () count(min_over_time(divco_redis_up[10m]) == 0) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "writing {{ $labels.state_name }} takes {{ $value | humanizeDuration }}"
            runbook: "Decisions wait for these writes. Check the disk of --records, or Redis: its latency, its append-only file and its memory."

        # Disks
        - alert: DivcoDiskFull
          expr: folder:divco_disk_free:ratio < 0.01
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "the disk of the {{ $labels.divco_folder }} folder is full: {{ $value | humanizePercentage }} is free"
            runbook: "Trials are paused and continue when there is space. Delete sweeps that you no longer need (divco delete), or enlarge the disk."
        # A disk that fills quickly gets its warning four hours ahead.
        - alert: DivcoDiskAlmostFull
          expr: >
            (folder:divco_disk_free:ratio < 0.05
            or folder:divco_disk_free:ratio < 0.25 and predict_linear(folder:divco_disk_free:ratio[1h], 4 * 3600) < 0)
            and folder:divco_disk_free:ratio >= 0.01
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "only {{ $value | humanizePercentage }} of the {{ $labels.divco_folder }} folder's disk is free"
            runbook: "Trials pause when it's full. Delete sweeps that you no longer need (divco list shows their sizes), lower trial.checkpoint.keep_last, or enlarge the disk."
        - alert: DivcoCheckpointsFail
          expr: sum(divco_trial_blocked) > 0 unless on () folder:divco_disk_free:ratio < 0.01
          for: 2m
          labels: {severity: critical}
          annotations:
            summary: "a trial is paused, because its checkpoints or metrics can't be written ({{ $value }} in total)"
            runbook: "Run divco why SWEEP to see the file and the error. Usually the results folder is read-only, over its quota or not mounted. Trials continue by themselves."
        - alert: DivcoFolderHangs
          expr: divco_folder_hanging > 0
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "the results folder hangs on the server at {{ $labels.instance }}"
            runbook: "It has cordoned itself, and lifts that when the folder answers. If all servers say so, repair the file server. Otherwise check this machine's mount and network; if it's a control server, stop it."

        # Certificates. If one is valid for less than 120 days, it's probably renewed automatically, so it only counts in the last quarter of this time.
        - alert: DivcoCertificateExpires
          expr: >
            certificate:divco_certificate_left:seconds < 30 * 86400 and certificate:divco_certificate_left:seconds >= 7 * 86400
            and certificate:divco_certificate_left:ratio < 0.25
          labels: {severity: warning}
          annotations:
            summary: "the certificate {{ $labels.divco_certificate }} expires in {{ $value | humanizeDuration }}"
            runbook: "Replace its file (divco certs). Servers use the new one within seconds; Redis needs a restart."
        - alert: DivcoCertificateExpires
          expr: certificate:divco_certificate_left:seconds < 7 * 86400 and certificate:divco_certificate_left:ratio < 0.25
          labels: {severity: critical}
          annotations:
            summary: "the certificate {{ $labels.divco_certificate }} expires in {{ $value | humanizeDuration }}"
            runbook: "Replace its file now (divco certs). When it has expired, servers refuse each other and don't start again."

        # Devices
        - alert: DivcoDeviceLost
          expr: divco_server_devices < max_over_time(divco_server_devices[1d])
          for: 1m
          labels: {severity: critical}
          annotations:
            summary: "the server at {{ $labels.instance }} came back with fewer devices"
            runbook: "On the machine, run nvidia-smi and read the kernel's log; a GPU often returns after a reboot. If you took it away on purpose, the alert ends after a day."
        - alert: DivcoCordoned
          expr: sum by (namespace, divco_group) (divco_device_count{divco_state="cordoned"}) > 0
          for: 30m
          labels: {severity: warning}
          annotations:
            summary: "group {{ $labels.divco_group }} has cordoned devices ({{ $value }} in total)"
            runbook: "Run divco devices to see why. Repair or free the GPU, or end an operator's cordon with divco cordon --lift NAME. During planned work, silence this alert."

        # Trials
        - alert: DivcoTrialStalled
          expr: sum(divco_trial_stalled) > 0
          labels: {severity: critical}
          annotations:
            summary: "a trial has devices, but makes no progress ({{ $value }} in total)"
            runbook: "Search the servers' logs for 'has made no progress' to see which. Run divco logs TRIAL to see why. If a server is frozen, kill it."
        - alert: DivcoTrialNeedsDecision
          expr: sum(divco_trial_undecided) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "a trial can't continue from its checkpoints until somebody decides how ({{ $value }} in total)"
            runbook: "Run divco list, and divco get SWEEP to see the cause and the choices. After an upgrade, go back to the earlier build, or accept other bits with divco resume SWEEP --inexact."
        - alert: DivcoQueueGrowing
          expr: >
            cluster:divco_queue_for_devices:sum - (cluster:divco_queue_for_devices:sum offset 15m) >= 2
            and min_over_time(cluster:divco_free_devices:sum[15m]) > 0
          for: 5m
          labels: {severity: warning}
          annotations:
            summary: "{{ $value }} more trials wait for devices than 15 minutes ago, although devices are free"
            runbook: "Run divco devices to see the queue: the trials probably wait for another group, for their owner's limit, or for more devices than are free."
        - alert: DivcoStraggler
          expr: >
            device:divco_compute_seconds:mean5m > on () group_left 1.5 * quantile(0.5, device:divco_compute_seconds:mean5m)
            and on () max(device_phase:divco_step_seconds:share5m{divco_phase="wait"}) > 0.25
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.divco_device_id }} takes 1.5 times as long as the median device, and others wait for it"
            runbook: "Check the temperature of its machine, and what else runs there. To continue without the server, stop it with SIGTERM. Trials of different sizes can also cause this alert."
        - alert: DivcoExchangeStalled
          expr: device_phase:divco_step_seconds:share5m{divco_phase="wait"} > 0.6
          for: 10m
          labels: {severity: warning}
          annotations:
            summary: "{{ $labels.divco_device_id }} spends {{ $value | humanizePercentage }} of its steps waiting"
            runbook: "In the dashboard cluster, look at the table 'Devices in use': the trial's device that waits least is the slow one. If all wait alike, check the network."
