# Run with: promtool test rules deploy/observability/prometheus/tests/alerts.yaml
# Each failure fires its own alert and no other. Each case also counts all alerts that fired at any time.
rule_files: [../recording.yaml, ../alerts.yaml]
evaluation_interval: 1m
# Alerts use values that are recorded at the same moment, so the recording rules must run first.
group_eval_order: [divco-recording, divco-alerts]

tests:
  - name: four hours with restarts, an upgrade, queued trials and short outages
    interval: 1m
    input_series:
      # Restarts take a minute. The upgrade stops all servers after two hours.
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x50 0 1x68 0x1 1x120"}
      - {series: 'up{job="divco", instance="b:7402"}', values: "1x100 0 1x18 0x1 1x120"}
      - {series: 'up{job="divco", instance="gate:7402"}', values: "1x120 0x1 1x120"}
      - {series: 'up{job="node", instance="a:9100"}', values: "0x240"}
      - {series: 'divco_server_ready{instance="a:7402"}', values: "1x50 _ 0 1x67 _x2 0 1x120"}
      - {series: 'divco_server_ready{instance="b:7402"}', values: "1x100 _ 0 1x17 _x2 0 1x120"}
      - {series: 'divco_server_ready{instance="gate:7402"}', values: "1x120 _x2 0 1x120"}
      - {series: 'divco_device_count{divco_state="free", instance="b:7402"}', values: "0x30 2x30 0x90 3x90"}
      - {series: 'divco_server_devices{instance="b:7402"}', values: "2x100 _ 2x18 _x2 3x118"}
      - {series: 'divco_redis_up{instance="a:7402"}', values: "1x150 0 1x90"}
      - {series: 'divco_records_lost{instance="a:7402"}', values: "0x240"}
      # One trial waits for over an hour although devices are free, because it needs more. At times, many wait for busy devices or for their own sweep.
      - {series: 'divco_queue_length{divco_reason="devices", instance="b:7402"}', values: "0x29 1x31 0+1x30 30-1x29 0x29 1x90"}
      - {series: 'divco_queue_length{divco_reason="limit", instance="b:7402"}', values: "0x20 0+1x220"}
      - {series: 'divco_trial_stalled{instance="b:7402"}', values: "0x240"}
      # A disk is full for half a minute, until old checkpoints are deleted.
      - {series: 'divco_trial_blocked{instance="b:7402"}', values: "0x170 1 0x70"}
      - {series: 'divco_disk_free_bytes{divco_folder="results", instance="a:7402"}', values: "900-3x169 0 400x70"}
      - {series: 'divco_disk_size_bytes{divco_folder="results", instance="a:7402"}', values: "1000x240"}
      # One certificate is valid for a year, the other for four hours, and is replaced every 80 minutes.
      - {series: 'divco_certificate_expiry_seconds{divco_certificate="silo", instance="a:7402"}', values: "20000000x240"}
      - {series: 'divco_certificate_lifetime_seconds{divco_certificate="silo", instance="a:7402"}', values: "31536000x240"}
      - {series: 'divco_certificate_expiry_seconds{divco_certificate="api", instance="a:7402"}', values: "14400x80 19200x80 24000x80"}
      - {series: 'divco_certificate_lifetime_seconds{divco_certificate="api", instance="a:7402"}', values: "14400x240"}
      # A device trains and waits little for its peers.
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="a/cpu0"}', values: "0+60x240"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="a/cpu0", divco_phase="compute"}', values: "0+50x240"}
      - {series: 'divco_training_step_phase_seconds_count{divco_device_id="a/cpu0", divco_phase="compute"}', values: "0+100x240"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="a/cpu0", divco_phase="wait"}', values: "0+6x240"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="10"}', values: "0+9x240"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="1000"}', values: "0+10x240"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="+Inf"}', values: "0+10x240"}
    promql_expr_test:
      - {expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[4h]))', eval_time: 240m, exp_samples: []}

  - name: a server that doesn't answer
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x10 0x10"}
      - {series: 'up{job="divco/divco", instance="10.0.0.7:7402"}', values: "1x10 0x10"}
      - {series: 'up{job="divco", instance="b:7402"}', values: "1x20"}
      - {series: 'divco_server_ready{instance="b:7402"}', values: "1x20"}
    alert_rule_test:
      - {eval_time: 12m, alertname: DivcoServerDown}
      - eval_time: 20m
        alertname: DivcoServerDown
        exp_alerts:
          - exp_labels: {severity: critical, job: divco, instance: "a:7402"}
            exp_annotations:
              summary: "the server at a:7402 doesn't answer"
              runbook: "Start it again: trials continue without it, or wait for its devices. If it ends at once, the last line of its log names the reason. If it hangs, kill it."
          - exp_labels: {severity: critical, job: divco/divco, instance: "10.0.0.7:7402"}
            exp_annotations:
              summary: "the server at 10.0.0.7:7402 doesn't answer"
              runbook: "Start it again: trials continue without it, or wait for its devices. If it ends at once, the last line of its log names the reason. If it hangs, kill it."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoServerDown"}', value: 2}]

  - name: no server at all
    interval: 1m
    input_series:
      - {series: 'up{job="node", instance="a:9100"}', values: "1x20"}
    alert_rule_test:
      - {eval_time: 4m, alertname: DivcoNoServers}
      - eval_time: 20m
        alertname: DivcoNoServers
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "Prometheus knows no server of DivCo"
              runbook: "Check that servers run, that they have --metrics, and that the scrape job's name is divco."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoNoServers"}', value: 1}]

  - name: a worker that runs, but was removed from the cluster
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_server_ready{instance="a:7402"}', values: "1x10 0x10"}
      - {series: 'divco_server_ready{instance="b:7402"}', values: "1x20"}
    alert_rule_test:
      - {eval_time: 12m, alertname: DivcoServerNotReady}
      - eval_time: 20m
        alertname: DivcoServerNotReady
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a:7402"}
            exp_annotations:
              summary: "the server at a:7402 runs, but isn't part of the cluster"
              runbook: "Open /health/ready on its admin port to see the reason. Usually the network between the servers is cut, or the versions differ."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoServerNotReady"}', value: 1}]

  - name: Redis is away, and writes are slow until it is back
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x40"}
      - {series: 'divco_redis_up{instance="a:7402"}', values: "1x10 0x10 1x20"}
      - {series: 'divco_redis_up{instance="b:7402"}', values: "1x10 0x10 1x20"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="1000"}', values: "0+10x10 100x30"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="5000"}', values: "0+10x40"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="+Inf"}', values: "0+10x40"}
    alert_rule_test:
      - {eval_time: 11m, alertname: DivcoRedisDown}
      - eval_time: 20m
        alertname: DivcoRedisDown
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "a server can't write to Redis (2 in total)"
              runbook: "Trials continue, but no new ones start. Start Redis again with the same data, or free its disk. Never replace it with an empty one."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[25m]))'
        eval_time: 25m
        exp_samples: [{labels: '{alertname="DivcoRedisDown"}', value: 1}]

  - name: two servers find that the records are lost
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_records_lost{instance="a:7402"}', values: "0x10 1x10"}
      - {series: 'divco_records_lost{instance="b:7402"}', values: "0x10 1x10"}
      - {series: 'divco_server_ready{instance="a:7402"}', values: "1x10 0x10"}
      - {series: 'divco_server_ready{instance="b:7402"}', values: "1x10 0x10"}
    alert_rule_test:
      - {eval_time: 10m, alertname: DivcoRecordsLost}
      - eval_time: 11m
        alertname: DivcoRecordsLost
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "the cluster's records are lost, so it makes no decisions"
              runbook: "Restart a control server: the sweeps come back from the results. Then continue those that were running with divco resume."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoRecordsLost"}', value: 1}]

  - name: half of the writes take two to five seconds
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="1000"}', values: "0+5x60"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="2500"}', values: "0+10x60"}
      - {series: 'orleans_storage_write_latency_milliseconds_bucket{state_name="trial", le="+Inf"}', values: "0+10x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: DivcoStorageSlow
        exp_alerts:
          - exp_labels: {severity: warning, state_name: trial}
            exp_annotations:
              summary: "writing trial takes 2.35s"
              runbook: "Decisions wait for these writes. Check the disk of --records, or Redis: its latency, its append-only file and its memory."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="DivcoStorageSlow"}', value: 1}]

  - name: a full results folder, which two servers share, and trials that wait for space
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_disk_free_bytes{divco_folder="results", instance="a:7402"}', values: "400x10 2x10"}
      - {series: 'divco_disk_size_bytes{divco_folder="results", instance="a:7402"}', values: "1000x20"}
      - {series: 'divco_disk_free_bytes{divco_folder="results", instance="b:7402"}', values: "400x10 2x10"}
      - {series: 'divco_disk_size_bytes{divco_folder="results", instance="b:7402"}', values: "1000x20"}
      - {series: 'divco_disk_free_bytes{divco_folder="records", instance="a:7402"}', values: "400x20"}
      - {series: 'divco_disk_size_bytes{divco_folder="records", instance="a:7402"}', values: "1000x20"}
      - {series: 'divco_trial_blocked{instance="a:7402"}', values: "0x10 3x10"}
    alert_rule_test:
      - {eval_time: 11m, alertname: DivcoDiskFull}
      - eval_time: 20m
        alertname: DivcoDiskFull
        exp_alerts:
          - exp_labels: {severity: critical, divco_folder: results}
            exp_annotations:
              summary: "the disk of the results folder is full: 0.2% is free"
              runbook: "Trials are paused and continue when there is space. Delete sweeps that you no longer need (divco delete), or enlarge the disk."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoDiskFull"}', value: 1}]

  - name: a records folder that is almost full
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_disk_free_bytes{divco_folder="records", instance="a:7402"}', values: "400x5 40x15"}
      - {series: 'divco_disk_size_bytes{divco_folder="records", instance="a:7402"}', values: "1000x20"}
    alert_rule_test:
      - {eval_time: 8m, alertname: DivcoDiskAlmostFull}
      - eval_time: 20m
        alertname: DivcoDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, divco_folder: records}
            exp_annotations:
              summary: "only 4% of the records folder's disk is free"
              runbook: "Trials pause when it's full. Delete sweeps that you no longer need (divco list shows their sizes), lower trial.checkpoint.keep_last, or enlarge the disk."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoDiskAlmostFull"}', value: 1}]

  - name: a results folder that fills quickly, beside a records folder that is as full but doesn't grow
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'divco_disk_free_bytes{divco_folder="results", instance="a:7402"}', values: "320-2x60"}
      - {series: 'divco_disk_size_bytes{divco_folder="results", instance="a:7402"}', values: "1000x60"}
      - {series: 'divco_disk_free_bytes{divco_folder="records", instance="a:7402"}', values: "200x60"}
      - {series: 'divco_disk_size_bytes{divco_folder="records", instance="a:7402"}', values: "1000x60"}
    alert_rule_test:
      - {eval_time: 30m, alertname: DivcoDiskAlmostFull}
      - eval_time: 60m
        alertname: DivcoDiskAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning, divco_folder: results}
            exp_annotations:
              summary: "only 20% of the results folder's disk is free"
              runbook: "Trials pause when it's full. Delete sweeps that you no longer need (divco list shows their sizes), lower trial.checkpoint.keep_last, or enlarge the disk."

  - name: a Redis that fills up
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_redis_memory_used_bytes{instance="a:7402"}', values: "600+10x20"}
      - {series: 'divco_redis_memory_limit_bytes{instance="a:7402"}', values: "1000x20"}
    alert_rule_test:
      - {eval_time: 10m, alertname: DivcoRedisAlmostFull}
      - eval_time: 20m
        alertname: DivcoRedisAlmostFull
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Redis uses 80% of its memory"
              runbook: "No trial starts when it's full. Give Redis more memory: raise its maxmemory, or the limit of its pod."

  - name: trials whose proofs fail after an upgrade
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_trial_undecided{instance="a:7402"}', values: "0x10 2x10"}
    alert_rule_test:
      - {eval_time: 14m, alertname: DivcoTrialNeedsDecision}
      - eval_time: 20m
        alertname: DivcoTrialNeedsDecision
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "a trial can't continue from its checkpoints until somebody decides how (2 in total)"
              runbook: "Run divco list, and divco get SWEEP to see the cause and the choices. After an upgrade, go back to the earlier build, or accept other bits with divco resume SWEEP --inexact."

  - name: a results folder that became read-only
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_disk_free_bytes{divco_folder="results", instance="a:7402"}', values: "400x20"}
      - {series: 'divco_disk_size_bytes{divco_folder="results", instance="a:7402"}', values: "1000x20"}
      - {series: 'divco_trial_blocked{instance="a:7402"}', values: "0x10 2x10"}
      - {series: 'divco_trial_blocked{instance="b:7402"}', values: "0x10 1x10"}
    alert_rule_test:
      - {eval_time: 12m, alertname: DivcoCheckpointsFail}
      - eval_time: 20m
        alertname: DivcoCheckpointsFail
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "a trial is paused, because its checkpoints or metrics can't be written (3 in total)"
              runbook: "Run divco why SWEEP to see the file and the error. Usually the results folder is read-only, over its quota or not mounted. Trials continue by themselves."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoCheckpointsFail"}', value: 1}]

  - name: a certificate that expires in 20 days, one in 3, and one in 40
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_certificate_expiry_seconds{divco_certificate="silo", instance="a:7402"}', values: "1728600x20"}
      - {series: 'divco_certificate_lifetime_seconds{divco_certificate="silo", instance="a:7402"}', values: "31536000x20"}
      - {series: 'divco_certificate_expiry_seconds{divco_certificate="api", instance="a:7402"}', values: "259800x20"}
      - {series: 'divco_certificate_lifetime_seconds{divco_certificate="api", instance="a:7402"}', values: "31536000x20"}
      - {series: 'divco_certificate_expiry_seconds{divco_certificate="authority", instance="a:7402"}', values: "3456000x20"}
      - {series: 'divco_certificate_lifetime_seconds{divco_certificate="authority", instance="a:7402"}', values: "315360000x20"}
    alert_rule_test:
      - eval_time: 10m
        alertname: DivcoCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, divco_certificate: silo}
            exp_annotations:
              summary: "the certificate silo expires in 20d 0h 0m 0s"
              runbook: "Replace its file (divco certs). Servers use the new one within seconds; Redis needs a restart."
          - exp_labels: {severity: critical, divco_certificate: api}
            exp_annotations:
              summary: "the certificate api expires in 3d 0h 0m 0s"
              runbook: "Replace its file now (divco certs). When it has expired, servers refuse each other and don't start again."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[10m]))'
        eval_time: 10m
        exp_samples: [{labels: '{alertname="DivcoCertificateExpires"}', value: 2}]

  - name: a GPU that is gone after its server crashed
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_server_devices{instance="a:7402"}', values: "2x10 1x10"}
    alert_rule_test:
      - {eval_time: 11m, alertname: DivcoDeviceLost}
      - eval_time: 20m
        alertname: DivcoDeviceLost
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a:7402"}
            exp_annotations:
              summary: "the server at a:7402 came back with fewer devices"
              runbook: "On the machine, run nvidia-smi and read the kernel's log; a GPU often returns after a reboot. If you took it away on purpose, the alert ends after a day."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoDeviceLost"}', value: 1}]

  - name: a mount that hangs for a moment, and then for an hour
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'divco_folder_hanging{instance="a:7402"}', values: "0x4 1 0x4 1x50"}
      - {series: 'divco_device_count{divco_state="cordoned", divco_group="default", instance="b:7402"}', values: "0x4 8 0x4 8x50"}
    alert_rule_test:
      - {eval_time: 11m, alertname: DivcoFolderHangs}
      - eval_time: 12m
        alertname: DivcoFolderHangs
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a:7402"}
            exp_annotations:
              summary: "the results folder hangs on the server at a:7402"
              runbook: "It has cordoned itself, and lifts that when the folder answers. If all servers say so, repair the file server. Otherwise check this machine's mount and network; if it's a control server, stop it."
      - {eval_time: 40m, alertname: DivcoCordoned}
      - eval_time: 41m
        alertname: DivcoCordoned
        exp_alerts:
          - exp_labels: {severity: warning, divco_group: default}
            exp_annotations:
              summary: "group default has cordoned devices (8 in total)"
              runbook: "Run divco devices to see why. Repair or free the GPU, or end an operator's cordon with divco cordon --lift NAME. During planned work, silence this alert."
    promql_expr_test:
      - expr: 'count(count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[60m])))'
        eval_time: 60m
        exp_samples: [{labels: '{}', value: 2}]

  - name: a trial that makes no progress on its devices
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x20"}
      - {series: 'divco_trial_stalled{instance="a:7402"}', values: "0x10 1x10"}
      - {series: 'divco_trial_stalled{instance="b:7402"}', values: "0x20"}
    alert_rule_test:
      - {eval_time: 10m, alertname: DivcoTrialStalled}
      - eval_time: 11m
        alertname: DivcoTrialStalled
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "a trial has devices, but makes no progress (1 in total)"
              runbook: "Search the servers' logs for 'has made no progress' to see which. Run divco logs TRIAL to see why. If a server is frozen, kill it."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[20m]))'
        eval_time: 20m
        exp_samples: [{labels: '{alertname="DivcoTrialStalled"}', value: 1}]

  - name: a queue that grows behind a large trial, while two devices are free
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'divco_queue_length{divco_reason="devices", instance="a:7402"}', values: "0x9 1x9 1+1x40"}
      - {series: 'divco_device_count{divco_state="free", instance="a:7402"}', values: "2x60"}
    alert_rule_test:
      - {eval_time: 25m, alertname: DivcoQueueGrowing}
      - eval_time: 60m
        alertname: DivcoQueueGrowing
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "15 more trials wait for devices than 15 minutes ago, although devices are free"
              runbook: "Run divco devices to see the queue: the trials probably wait for another group, for their owner's limit, or for more devices than are free."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[60m]))'
        eval_time: 60m
        exp_samples: [{labels: '{alertname="DivcoQueueGrowing"}', value: 1}]

  - name: one of three devices is slower, and the others wait for it
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="a/cpu0"}', values: "0+60x60"}
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="b/cpu0"}', values: "0+60x60"}
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="c/cpu0"}', values: "0+60x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="a/cpu0", divco_phase="compute"}', values: "0+30x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="b/cpu0", divco_phase="compute"}', values: "0+30x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="c/cpu0", divco_phase="compute"}', values: "0+57x60"}
      - {series: 'divco_training_step_phase_seconds_count{divco_device_id="a/cpu0", divco_phase="compute"}', values: "0+100x60"}
      - {series: 'divco_training_step_phase_seconds_count{divco_device_id="b/cpu0", divco_phase="compute"}', values: "0+100x60"}
      - {series: 'divco_training_step_phase_seconds_count{divco_device_id="c/cpu0", divco_phase="compute"}', values: "0+100x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="a/cpu0", divco_phase="wait"}', values: "0+29x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: DivcoStraggler
        exp_alerts:
          - exp_labels: {severity: warning, divco_device_id: c/cpu0}
            exp_annotations:
              summary: "c/cpu0 takes 1.5 times as long as the median device, and others wait for it"
              runbook: "Check the temperature of its machine, and what else runs there. To continue without the server, stop it with SIGTERM. Trials of different sizes can also cause this alert."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="DivcoStraggler"}', value: 1}]

  - name: a device that mostly waits
    interval: 1m
    input_series:
      - {series: 'up{job="divco", instance="a:7402"}', values: "1x60"}
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="a/cpu0"}', values: "0+60x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="a/cpu0", divco_phase="wait"}', values: "0+45x60"}
      - {series: 'divco_training_step_duration_seconds_sum{divco_device_id="b/cpu0"}', values: "0+60x60"}
      - {series: 'divco_training_step_phase_seconds_sum{divco_device_id="b/cpu0", divco_phase="wait"}', values: "0+30x60"}
    alert_rule_test:
      - eval_time: 30m
        alertname: DivcoExchangeStalled
        exp_alerts:
          - exp_labels: {severity: warning, divco_device_id: a/cpu0, divco_phase: wait}
            exp_annotations:
              summary: "a/cpu0 spends 75% of its steps waiting"
              runbook: "In the dashboard cluster, look at the table 'Devices in use': the trial's device that waits least is the slow one. If all wait alike, check the network."
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="DivcoExchangeStalled"}', value: 1}]

  - name: an evicted worker, whose pod is deleted a minute later
    interval: 1m
    input_series:
      - {series: 'up{job="lab/divco", instance="divco-control-1"}', values: "1x60"}
      - {series: 'kube_pod_status_reason{namespace="lab", pod="divco-worker-a-1", reason="Evicted"}', values: "0x9 1 stale"}
      - {series: 'kube_pod_status_reason{namespace="lab", pod="divco-worker-a-2", reason="Evicted"}', values: "0x60"}
      - {series: 'kube_pod_status_reason{namespace="lab", pod="divco-worker-a-2", reason="Shutdown"}', values: "1x60"}
      - {series: 'kube_pod_status_reason{namespace="lab", pod="notebook-1", reason="Evicted"}', values: "1x60"}
    alert_rule_test:
      - eval_time: 20m
        alertname: DivcoPodEvicted
        exp_alerts:
          - exp_labels: {severity: warning, namespace: lab, pod: divco-worker-a-1}
            exp_annotations:
              summary: "Kubernetes has evicted the pod lab/divco-worker-a-1"
              runbook: "Its trials continue elsewhere. Run kubectl describe pod to see whether the node lacked disk or memory. Free some, or raise the pod's requests. Then delete the evicted pod."
      - {eval_time: 30m, alertname: DivcoPodEvicted, exp_alerts: []}
    promql_expr_test:
      - expr: 'count by (alertname) (count_over_time(ALERTS{alertstate="firing"}[30m]))'
        eval_time: 30m
        exp_samples: [{labels: '{alertname="DivcoPodEvicted"}', value: 1}]
