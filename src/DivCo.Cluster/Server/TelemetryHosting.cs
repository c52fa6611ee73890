using System.Diagnostics.Metrics;
using DivCo.Cluster.Options;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using OpenTelemetry;
using OpenTelemetry.Metrics;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace DivCo.Cluster.Server;

/// <summary>
/// Export of metrics, traces and logs. Uses OTLP if one of the standard OTEL_ variables names an endpoint, and Prometheus if the admin port
/// serves /metrics. Without OTLP and Prometheus, nothing is exported, and measuring costs almost nothing.
/// </summary>
internal static class TelemetryHosting
{
    private static readonly string[] _endpoints =
    [
        "OTEL_EXPORTER_OTLP_ENDPOINT",
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        "OTEL_EXPORTER_OTLP_METRICS_ENDPOINT",
        "OTEL_EXPORTER_OTLP_LOGS_ENDPOINT",
    ];

    public static void AddTelemetry(this WebApplicationBuilder builder, ServerOptions options)
    {
        var exports = _endpoints.Any(variable => Environment.GetEnvironmentVariable(variable) is { Length: > 0 });
        if (!exports && !options.Settings.Metrics)
        {
            return;
        }

        var telemetry = builder
            .Services.AddOpenTelemetry()
            .ConfigureResource(resource =>
                resource
                    .AddService("divco-server", options.Cluster, serviceInstanceId: options.Name)
                    .AddAttributes([new("divco.role", ClusterTelemetry.ToSnakeCase(options.Role))])
                    .AddEnvironmentVariableDetector()
            )
            .WithMetrics(metrics =>
            {
                metrics
                    .AddMeter(
                        TrainingTelemetry.Name,
                        ExchangeTelemetry.Name,
                        ClusterTelemetry.Name,
                        ClusterTelemetry.LiveName
                    )
                    .AddMeter("System.Runtime", "Microsoft.AspNetCore.Hosting", "Microsoft.Orleans")
                    .AddView(OrleansMetrics.View)
                    .AddView(ViewLiveGauge)
                    .AddView("dotnet.exceptions", MetricStreamConfiguration.Drop); // a series for each type, also of handled ones
                if (options.Settings.Metrics)
                {
                    metrics.AddPrometheusExporter(prometheus => prometheus.ScrapeResponseCacheDurationMilliseconds = 0);
                }
            });
        builder.Services.AddHostedService<ServerMetrics>();
        if (exports)
        {
            telemetry
                .WithTracing(tracing =>
                    tracing
                        .AddSource(TrainingTelemetry.Name, ExchangeTelemetry.Name, ClusterTelemetry.Name)
                        .AddAspNetCoreInstrumentation(web =>
                        {
                            web.Filter = call => ShouldTrace(call, options);
                            web.EnrichWithHttpResponse = (span, _) => Traces.ApplyName(span);
                        })
                )
                .WithLogging(configureBuilder: null, logs => logs.IncludeFormattedMessage = true)
                .UseOtlpExporter();
        }
    }

    public static void MapTelemetry(this IEndpointRouteBuilder admin, ServerOptions options)
    {
        if (options.Settings.Metrics)
        {
            admin.MapPrometheusScrapingEndpoint();
        }
    }

    private static MetricStreamConfiguration? ViewLiveGauge(Instrument instrument) =>
        instrument.Meter.Name == ClusterTelemetry.LiveName ? new() { CardinalityLimit = LiveGauges.MaxSeries } : null;

    /// <summary>
    /// Returns whether a call gets a span. API calls get a span if they change something, or if the client traces them. Polling creates no spans.
    /// Requests for the board's pages create none either, because the address may contain a login key.
    /// </summary>
    private static bool ShouldTrace(HttpContext call, ServerOptions options) =>
        options.Role != ServerRole.Silo
        && call.Connection.LocalPort == options.ApiPort
        && call.Request.ContentType?.StartsWith("application/grpc", StringComparison.Ordinal) == true
        && (AccessRules.IsChange(call.Request.Path) || call.Request.Headers.ContainsKey("traceparent"));
}

/// <summary>Selection of Orleans' metrics: storage and grain calls only, with histogram buckets in milliseconds.</summary>
internal static class OrleansMetrics
{
    private static readonly double[] _milliseconds =
    [
        1,
        2.5,
        5,
        10,
        25,
        50,
        100,
        250,
        500,
        1000,
        2500,
        5000,
        10000,
        30000,
    ];

    /// <summary>Returns the export settings of an instrument. Null for OpenTelemetry's default settings.</summary>
    public static MetricStreamConfiguration? View(Instrument instrument)
    {
        if (instrument.Meter.Name != "Microsoft.Orleans")
        {
            return null;
        }

        return instrument.Name switch
        {
            "orleans-storage-read-latency" or "orleans-storage-write-latency" or "orleans-app-requests-latency" =>
                new ExplicitBucketHistogramConfiguration { Boundaries = _milliseconds },
            "orleans-storage-read-errors" or "orleans-storage-write-errors" or "orleans-grains" => null,
            _ => MetricStreamConfiguration.Drop,
        };
    }
}
