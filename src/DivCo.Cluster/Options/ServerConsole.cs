using System.Diagnostics;
using DivCo.Board;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Logging.Console;

namespace DivCo.Cluster.Options;

/// <summary>
/// Logging to standard error: one line for each entry, with the time in UTC, and the trace id if the trace is recorded. These are only defaults, which
/// .NET's settings below <c>Logging</c> replace.
/// </summary>
internal static class ServerConsole
{
    public static ILoggingBuilder AddServerConsole(this ILoggingBuilder logging)
    {
        logging.AddConsole().AddConsoleFormatter<OneLine, ConsoleFormatterOptions>();
        logging.Services.AddOptions<ConsoleLoggerOptions>().Configure<IConfiguration>(ConfigureConsole);
        foreach (var library in (string[])["Microsoft", "Grpc", "OpenTelemetry"])
        {
            logging.AddDefaultLevel(library, LogLevel.Warning);
        }

        // When Orleans places a grain while a silo stops, Polly logs every retry. Hide these entries: if all retries fail, the caller logs the
        // exception.
        logging.AddDefaultLevel("Polly", LogLevel.None);

        // Each probe of a cordoned server would log a warning.
        logging.AddDefaultLevel("Microsoft.Extensions.Diagnostics.HealthChecks", LogLevel.Error);

        return logging;
    }

    /// <summary>
    /// Hides the errors that the host and Orleans log with stack traces while a
    /// server fails to start. The server itself prints the reason once, in one line.
    /// </summary>
    public static void HideStartupErrors(this ILoggingBuilder logging, Func<bool> isUp)
    {
        foreach (
            var category in (string[])
                [
                    "Microsoft.Extensions.Hosting.Internal.Host",
                    "Orleans.Runtime.SiloLifecycleSubject",
                    "Orleans.Runtime.Silo",
                    "Orleans.Runtime.Messaging",
                    "Orleans.Runtime.GrainCallCancellationManager",
                ]
        )
        {
            logging.AddDefaultLevel(category, LogLevel.Error, isUp);
        }
    }

    private static void ConfigureConsole(ConsoleLoggerOptions console, IConfiguration configuration)
    {
        console.QueueFullMode = ConsoleLoggerQueueFullMode.DropWrite; // a pipe that nobody reads must not block trials
        console.FormatterName = OneLine.Named;
        console.LogToStandardErrorThreshold = LogLevel.Trace;

        // .NET has read the user's settings before this method, but they must win.
        configuration.GetSection("Logging:Console").Bind(console);
    }

    internal sealed class OneLine(TimeProvider time) : ConsoleFormatter(Named)
    {
        public const string Named = "one-line";

        /// <summary>
        /// Event id of Orleans' warning that a server was restarted under its old name. Such restarts are normal when servers are updated.
        /// </summary>
        private const int SiloRestarted = 100_602;

        /// <summary>
        /// Category and event id of the error that ASP.NET logs whenever an unhealthy check runs. This server only logs when a check's result
        /// changes.
        /// </summary>
        private static readonly (string Category, int Event) _unhealthy = (
            "Microsoft.Extensions.Diagnostics.HealthChecks.DefaultHealthCheckService",
            103
        );

        private readonly OrleansLog _orleans = new(time);

        public override void Write<TState>(
            in LogEntry<TState> logEntry,
            IExternalScopeProvider? scopeProvider,
            TextWriter textWriter
        )
        {
            var category = logEntry.Category;
            var id = logEntry.EventId.Id;
            if (id == SiloRestarted || (category, id) == _unhealthy)
            {
                return;
            }

            var level = logEntry.LogLevel;
            var text = OrleansLog.RemoveStack(logEntry.Formatter(logEntry.State, logEntry.Exception));
            if (!OrleansLog.Is(category))
            {
                text = $"{text} {logEntry.Exception}";
            }
            else if (_orleans.Translate(level, category, id, text, logEntry.Exception) is { } translated)
            {
                (level, text) = translated;
            }
            else
            {
                return;
            }

            textWriter.Write($"{time.GetUtcNow():yyyy-MM-ddTHH:mm:ss.fffZ} {FormatLevel(level)}: {category}[{id}] ");
            textWriter.Write(HiddenCharacters.Escape(text.TrimEnd().ReplaceLineEndings(" ")));
            if (Activity.Current is { Recorded: true } span)
            {
                textWriter.Write($" trace={span.TraceId}");
            }

            textWriter.Write('\n');
        }

        private static string FormatLevel(LogLevel level) =>
            level switch
            {
                LogLevel.Trace => "trce",
                LogLevel.Debug => "dbug",
                LogLevel.Information => "info",
                LogLevel.Warning => "warn",
                LogLevel.Error => "fail",
                _ => "crit",
            };
    }
}
