using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using OpenTelemetry;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace DivCo.Cli.Connection;

/// <summary>
/// Records an OpenTelemetry trace of a command. It includes the work of the servers that the command calls. Traces are only sent if the standard OTEL_
/// variables name an endpoint.
/// </summary>
internal static class CommandTrace
{
    private const string Name = "divco";

    private static readonly ActivitySource _source = new(Name);

    /// <summary>
    /// Starts to send traces. Null if there is no endpoint. Dispose the result before the process exits, so that the last spans are sent too.
    /// </summary>
    public static IDisposable? Start() =>
        IsSet("OTEL_EXPORTER_OTLP_ENDPOINT") || IsSet("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") ? CreateProvider() : null;

    /// <param name="words">Words of the command, such as <c>divco</c> and <c>submit</c>.</param>
    public static Activity? Begin(IEnumerable<string> words) => _source.StartActivity(string.Join(' ', words));

    // A method of its own, so that commands without traces don't load OpenTelemetry.
    [SuppressMessage("Performance", "CA1859", Justification = "The caller must not name a type of OpenTelemetry")]
    private static IDisposable CreateProvider() =>
        Sdk.CreateTracerProviderBuilder()
            .AddSource(Name, "Grpc.Net.Client", "System.Net.Http")
            .ConfigureResource(resource =>
                resource.AddService(Name, autoGenerateServiceInstanceId: false).AddEnvironmentVariableDetector()
            )
            .AddOtlpExporter()
            .Build();

    private static bool IsSet(string variable) => Environment.GetEnvironmentVariable(variable) is { Length: > 0 };
}
