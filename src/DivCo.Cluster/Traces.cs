using System.Diagnostics;

namespace DivCo.Cluster;

/// <summary>
/// Traces that continue even after a restart. Grains store the context of a span (W3C Trace Context) with each decision. The process that later
/// carries out the decision adds its spans to the trace of the original request.
/// </summary>
internal static class Traces
{
    private const string NameProperty = "divco.name";

    /// <summary>Starts a span that continues a stored trace. Null if no trace was stored, or if the trace isn't recorded.</summary>
    /// <param name="trace">The stored value of <see cref="Current"/>.</param>
    /// <param name="since">When the span began. Null for now.</param>
    public static Activity? Begin(string name, string? trace, DateTimeOffset? since = null) =>
        ActivityContext.TryParse(trace, null, isRemote: true, out var parent)
        && parent.TraceFlags.HasFlag(ActivityTraceFlags.Recorded)
            ? ClusterTelemetry.Source.StartActivity(name, ActivityKind.Internal, parent, startTime: since ?? default)
            : null;

    /// <summary>Chooses the name of the current call's span. Viewers list a trace by the name of its first span, which else is the same for all sweeps.</summary>
    public static void Name(string name) => Activity.Current?.SetCustomProperty(NameProperty, name);

    /// <summary>Gives a call's span its <see cref="Name"/>. ASP.NET's instrumentation would overwrite it until the call ends.</summary>
    public static void ApplyName(Activity span) =>
        span.DisplayName = span.GetCustomProperty(NameProperty) as string ?? span.DisplayName;

    /// <summary>The current span's context, for storing. Null if there is no recorded span.</summary>
    public static string? Current =>
        Activity.Current is { Recorded: true, IdFormat: ActivityIdFormat.W3C } span ? span.Id : null;
}
