#!/usr/bin/env python3
"""Writes the Grafana dashboards from the table below.

    deploy/observability/dashboards.py            writes grafana/dashboards/*.json
    deploy/observability/dashboards.py --check    fails if a file differs from what this would write

A panel is (title, unit, legend, queries, description). A query can also be (expression, legend).
"""

import json
import pathlib
import re
import sys

FOLDER = pathlib.Path(__file__).resolve().parent / "grafana" / "dashboards"
DATASOURCE = {"type": "prometheus", "uid": "${datasource}"}
RATE = "$__rate_interval"  # for frequent events; rare ones are counted over 15 minutes


def quantile(q, metric, by="", window=RATE):
    labels = f"le, {by}" if by else "le"
    return f"histogram_quantile({q}, sum by ({labels}) (rate({metric}_bucket[{window}])))"


def mean(metric, by, window=RATE):
    return f"sum by ({by}) (rate({metric}_sum[{window}])) / sum by ({by}) (rate({metric}_count[{window}]))"


DASHBOARDS = {
    "sweeps": [
        (
            "Sweeps",
            "short",
            "{{divco_state}}",
            "sum by (divco_state) (divco_sweep_count)",
            "Unfinished sweeps by state.",
        ),
        (
            "Trials",
            "short",
            "{{divco_state}}",
            "sum by (divco_state) (divco_trial_count)",
            "Unfinished trials by state.",
        ),
        (
            "State changes of trials",
            "short",
            "{{divco_state}}",
            "sum by (divco_state) (increase(divco_trial_transitions_total[15m]))",
            "In the last 15 minutes, by new state.",
        ),
        (
            "Trials that wait for devices",
            "short",
            "{{divco_reason}}",
            "sum by (divco_reason) (divco_queue_length)",
            "devices: all are in use, or too few are free; add some if this keeps growing. limit: "
            "limits.max_concurrent holds the trial back.",
        ),
        (
            "Time in the queue",
            "s",
            "",
            [
                (quantile(0.5, "divco_queue_duration_seconds", window="15m"), "median"),
                (quantile(0.95, "divco_queue_duration_seconds", window="15m"), "95 %"),
            ],
            "From the first request for devices until the trial got them. Trials that started in the last 15 minutes.",
        ),
        (
            "Samples",
            "cps",
            "samples",
            f"sum(rate(divco_training_samples_total[{RATE}]))",
            "Conditions trained per second, in all trials.",
        ),
        (
            "Checkpoints",
            "cpm",
            "checkpoints",
            f"60 * sum(rate(divco_checkpoint_size_bytes_count[{RATE}]))",
            "Saved per minute, in all trials.",
        ),
    ],
    "training": [
        (
            "Time of a step",
            "s",
            "",
            [
                (quantile(0.5, "divco_training_step_duration_seconds"), "median"),
                (quantile(0.95, "divco_training_step_duration_seconds"), "95 %"),
            ],
            "On all devices.",
        ),
        (
            "Where the time goes",
            "percentunit",
            "{{divco_phase}}",
            f"sum by (divco_phase) (rate(divco_training_step_phase_seconds_sum[{RATE}])) / "
            f"scalar(sum(rate(divco_training_step_duration_seconds_sum[{RATE}])))",
            "Share of the step time: data, compute, exchange (moving gradients), wait (for other workers, "
            "an earlier checkpoint or a full disk).",
        ),
        (
            "Samples by leading device",
            "cps",
            "{{divco_device_id}}",
            f"sum by (divco_device_id) (rate(divco_training_samples_total[{RATE}]))",
            "Each line is a trial, named after the device of its first worker.",
        ),
        (
            "Losses",
            "short",
            "{{divco_device_id}} {{divco_loss}}",
            'divco_training_loss and on (divco_device_id) (divco_training_running{divco_role="lead"} > 0)',
            "Last values of running trials.",
        ),
        (
            "Gradient norms",
            "short",
            "{{divco_device_id}} {{divco_network}}",
            'divco_training_gradient_norm and on (divco_device_id) (divco_training_running{divco_role="lead"} > 0)',
            "The largest norm between two reports, before clipping. A norm that keeps growing announces a divergence.",
        ),
        (
            "Learning rates",
            "sci",
            "{{divco_device_id}} {{divco_network}}",
            'divco_training_learning_rate and on (divco_device_id) (divco_training_running{divco_role="lead"} > 0)',
            "Last values of running trials.",
        ),
        (
            "Skipped updates",
            "short",
            "{{divco_device_id}}",
            "sum by (divco_device_id) (increase(divco_training_skips_total[15m]))",
            "Updates with a NaN or an infinity in the last 15 minutes. divco why names their rows.",
        ),
        (
            "Compute of a step by device",
            "s",
            "{{divco_device_id}}",
            "sum by (divco_device_id) "
            f'(rate(divco_training_step_phase_seconds_sum{{divco_phase="compute"}}[{RATE}])) / sum by '
            f'(divco_device_id) (rate(divco_training_step_phase_seconds_count{{divco_phase="compute"}}[{RATE}]))',
            "If one device needs more time than the others, the others wait for it.",
        ),
        (
            "Wait of a step by device",
            "s",
            "{{divco_device_id}}",
            "sum by (divco_device_id) "
            f'(rate(divco_training_step_phase_seconds_sum{{divco_phase="wait"}}[{RATE}])) / sum by '
            f'(divco_device_id) (rate(divco_training_step_phase_seconds_count{{divco_phase="wait"}}[{RATE}]))',
            "The device that waits least is the slowest: the others wait for it.",
        ),
        (
            "Checkpoints: time to write, and time the steps wait",
            "s",
            "",
            [
                (quantile(0.95, "divco_checkpoint_duration_seconds", window="15m"), "written, 95 %"),
                (quantile(0.95, "divco_checkpoint_wait_seconds", window="15m"), "waited, 95 %"),
            ],
            "Training continues while a checkpoint is written, but stops while steps wait.",
        ),
        (
            "Age of the newest checkpoint",
            "s",
            "{{divco_device_id}}",
            "time() - divco_checkpoint_time_seconds and on (divco_device_id) "
            '(divco_training_running{divco_role="lead"} > 0)',
            "How much training is lost if all workers of a trial fail.",
        ),
    ],
    "exchange": [
        (
            "Elements moved",
            "Bps",
            "{{divco_exchange_link}} {{network_io_direction}}",
            f"sum by (divco_exchange_link, network_io_direction) (rate(divco_exchange_io_bytes_total[{RATE}]))",
            "Data that workers exchange, by type of connection.",
        ),
        (
            "Time of a collective",
            "s",
            "{{divco_exchange_operation}}",
            quantile(0.95, "divco_exchange_operation_duration_seconds", "divco_exchange_operation"),
            "95th percentile, including waits.",
        ),
        (
            "Waiting by collective",
            "percentunit",
            "{{divco_exchange_operation}}",
            f"sum by (divco_exchange_operation) (rate(divco_exchange_operation_wait_seconds_sum[{RATE}])) / sum "
            f"by (divco_exchange_operation) (rate(divco_exchange_operation_duration_seconds_sum[{RATE}]))",
            "Share of the time spent waiting for slower workers and for the network.",
        ),
        (
            "Collectives",
            "ops",
            "{{divco_exchange_operation}}",
            f"sum by (divco_exchange_operation) (rate(divco_exchange_operation_duration_seconds_count[{RATE}]))",
            "Finished per second, counted on each worker.",
        ),
        (
            "Waiting by server",
            "percentunit",
            "{{instance}}",
            f"sum by (instance) (rate(divco_exchange_operation_wait_seconds_sum[{RATE}])) / sum by (instance) "
            f"(rate(divco_exchange_operation_duration_seconds_sum[{RATE}]))",
            "The server that waits least is the slowest: the others wait for it.",
        ),
        (
            "Peers lost",
            "short",
            "{{instance}}",
            "sum by (instance) (increase(divco_exchange_peers_lost_total[15m]))",
            "In the last 15 minutes: timed out, disconnected, or sent invalid data.",
        ),
        (
            "Streams refused and parked",
            "short",
            "",
            [
                ("sum(increase(divco_exchange_streams_refused_total[15m]))", "refused"),
                ("sum(divco_exchange_streams_parked)", "parked"),
            ],
            "Refused: streams of an earlier quorum, in the last 15 minutes. Parked: "
            "streams that wait for this worker to join.",
        ),
        (
            "State sent to new workers",
            "Bps",
            "{{instance}}",
            f"sum by (instance) (rate(divco_exchange_state_io_bytes_total[{RATE}]))",
            "Weights and optimizer state that joining workers copy.",
        ),
    ],
    "cluster": [
        (
            "Devices",
            "short",
            "{{divco_state}}",
            "sum by (divco_state) (divco_device_count)",
            "Number of devices by state.",
        ),
        (
            "Quorum epochs by cause",
            "short",
            "{{divco_cause}}",
            "sum by (divco_cause) (increase(divco_quorum_changes_total[15m]))",
            "How often trials changed their set of workers in the last 15 minutes, by cause.",
        ),
        (
            "Time until a quorum trains",
            "s",
            "",
            [
                (quantile(0.5, "divco_quorum_formation_duration_seconds", window="15m"), "median"),
                (quantile(0.95, "divco_quorum_formation_duration_seconds", window="15m"), "95 %"),
            ],
            "From a change of the workers until the trial trains again, in the last 15 minutes.",
        ),
        (
            "Storage: writes",
            "ms",
            "{{state_name}}",
            quantile(0.95, "orleans_storage_write_latency_milliseconds", "state_name", "5m"),
            "95th percentile. Each decision waits until it is written to Redis or to disk.",
        ),
        (
            "Grain calls",
            "ms",
            "",
            [
                (quantile(0.5, "orleans_app_requests_latency_milliseconds"), "median"),
                (quantile(0.95, "orleans_app_requests_latency_milliseconds"), "95 %"),
            ],
            "Duration of calls between grains, and from the API to grains.",
        ),
        (
            "API calls",
            "reqps",
            "{{http_route}}",
            "sum by (http_route) "
            f'(rate(http_server_request_duration_seconds_count{{http_route=~"/divco.v1.*"}}[{RATE}]))',
            "Finished calls by method.",
        ),
        (
            "Memory",
            "bytes",
            "{{instance}}",
            "dotnet_process_memory_working_set_bytes",
            "Resident memory of each server.",
        ),
        (
            "CPU",
            "percentunit",
            "{{instance}}",
            f"sum by (instance) (rate(dotnet_process_cpu_time_seconds_total[{RATE}]))",
            "Cores in use on each server.",
        ),
        (
            "Pauses for garbage collection",
            "percentunit",
            "{{instance}}",
            f"rate(dotnet_gc_pause_time_seconds_total[{RATE}])",
            "Share of the time.",
        ),
        ("Grains", "short", "{{grain_type}}", "sum by (grain_type) (orleans_grains)", "Active grains by type."),
        (
            "Servers",
            "short",
            "servers",
            "count(dotnet_process_memory_working_set_bytes)",
            "Servers that Prometheus scrapes.",
        ),
        (
            "Free disk space",
            "percentunit",
            "{{divco_folder}}",
            "min by (divco_folder) (divco_disk_free_bytes / divco_disk_size_bytes)",
            "Trials pause while the disk of the results folder is full.",
        ),
        (
            "Time until certificates expire",
            "s",
            "{{divco_certificate}}",
            "min by (divco_certificate) (divco_certificate_expiry_seconds - time())",
            "Empty without TLS.",
        ),
        (
            "GPUs: in use",
            "percent",
            "{{Hostname}} {{gpu}}",
            "DCGM_FI_DEV_GPU_UTIL",
            "Share of the time in which a kernel ran, on all GPUs. Empty without NVIDIA's DCGM exporter.",
        ),
        (
            "GPUs: memory in use",
            "mbytes",
            "{{Hostname}} {{gpu}}",
            "DCGM_FI_DEV_FB_USED",
            "On all GPUs. Empty without NVIDIA's DCGM exporter.",
        ),
    ],
}


def in_namespace(expression):
    """Limits all metrics to the namespaces that the viewer chose.

    Outside of Kubernetes, the label is empty, which 'All' matches too.
    """
    metric = r"(\b(?:by|on) \([^)]*\))|\b((?:divco|dotnet|http|orleans)_\w+)(?:\{([^}]*)\})?"

    def labels(own):
        return ", ".join(filter(None, ['namespace=~"$namespace"', own]))

    return re.sub(metric, lambda found: found[1] or f"{found[2]}{{{labels(found[3])}}}", expression)


def panel(index, title, unit, legend, queries, description):
    queries = [(queries, legend)] if isinstance(queries, str) else queries
    return {
        "id": index + 1,
        "type": "timeseries",
        "title": title,
        "description": description,
        "datasource": DATASOURCE,
        "gridPos": {"h": 8, "w": 12, "x": 12 * (index % 2), "y": 8 * (index // 2)},
        "fieldConfig": {
            "defaults": {
                "unit": unit,
                "min": 0 if title != "Losses" else None,
                "custom": {"lineWidth": 2, "fillOpacity": 10, "showPoints": "never"},
            },
            "overrides": [],
        },
        "options": {
            "legend": {"displayMode": "list", "placement": "bottom"},
            "tooltip": {"mode": "multi", "sort": "desc"},
        },
        "targets": [
            {
                "refId": chr(ord("A") + at),
                "datasource": DATASOURCE,
                "expr": in_namespace(expression),
                "legendFormat": name,
                "range": True,
            }
            for at, (expression, name) in enumerate(queries)
        ],
    }


def dashboard(name, panels):
    return {
        "uid": f"divco-{name}",
        "title": f"DivCo {name}",
        "tags": ["divco"],
        "schemaVersion": 39,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {
            "list": [
                {
                    "name": "datasource",
                    "type": "datasource",
                    "query": "prometheus",
                    "label": "Data source",
                    "current": {},
                },
                {
                    "name": "namespace",
                    "type": "query",
                    "datasource": DATASOURCE,
                    "query": "label_values(divco_server_ready, namespace)",
                    "label": "Namespace",
                    "refresh": 2,
                    "includeAll": True,
                    "allValue": ".*",
                    "current": {"text": "All", "value": "$__all"},
                },
            ]
        },
        "links": [
            {
                "type": "dashboards",
                "tags": ["divco"],
                "title": "DivCo",
                "asDropdown": True,
                "includeVars": True,
                "keepTime": True,
            }
        ],
        "panels": [panel(index, *each) for index, each in enumerate(panels)],
    }


def main():
    wrong = []
    FOLDER.mkdir(parents=True, exist_ok=True)
    for name, panels in DASHBOARDS.items():
        path = FOLDER / f"{name}.json"
        text = json.dumps(dashboard(name, panels), indent=2) + "\n"
        if "--check" not in sys.argv:
            path.write_text(text)
        elif not path.exists() or path.read_text() != text:
            wrong.append(path.name)
    return f"{', '.join(wrong)}: outdated; run deploy/observability/dashboards.py" if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
