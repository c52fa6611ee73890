using System.Diagnostics;
using System.Text.Json;
using System.Threading.Channels;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Collectives.Exchange;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Logger that saves this server's messages about a trial next to the trial's other files, for <c>divco logs</c>. Logging never blocks.
/// If the file system is too slow or rejects the write, lines are lost here but remain in the server's own log.
/// </summary>
internal sealed class TrialLogWriter(ServerOptions options, LoggedSweeps sweeps, TimeProvider time) : ILoggerProvider
{
    private const string Trial = "Trial";
    private const int Backlog = 1000;
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(5);

    private readonly Channel<(TrialId Trial, LogLine Line)> _queue = Channel.CreateBounded<(TrialId, LogLine)>(
        new BoundedChannelOptions(Backlog) { FullMode = BoundedChannelFullMode.DropOldest }
    );

    private Task? _pump;

    public ILogger CreateLogger(string categoryName) => new Log(this);

    public void Dispose()
    {
        _queue.Writer.TryComplete();
        // Give up on remaining lines if the file system hangs.
        _ = Task.WaitAny([_pump ?? Task.CompletedTask], _timeout);
    }

    private void Write(TrialId trial, LogLevel level, string text)
    {
        LazyInitializer.EnsureInitialized(ref _pump, () => Task.Run(Pump));
        var line = new LogLine
        {
            At = time.GetUtcNow().ToTimestamp(),
            Level = ClusterTelemetry.ToSnakeCase(level),
            Text = text,
            TraceId = Activity.Current is { Recorded: true } span ? span.TraceId.ToHexString() : "",
        };
        _queue.Writer.TryWrite((trial, line));
    }

    private async Task Pump()
    {
        await foreach (var (trial, line) in _queue.Reader.ReadAllAsync())
        {
            if (sweeps.FindClaim(trial.Sweep) is not { } claim)
            {
                continue;
            }

            try
            {
                var folders = options.GetTrialFolders(trial);
                var file = options.GetSweepFolder(trial.Sweep).Resolve(folders.GetLog(options.Name));
                await claim.WriteAsync(file, async pinned =>
                {
                    Directory.CreateDirectory(Path.GetDirectoryName(pinned)!);
                    await File.AppendAllTextAsync(pinned, JsonSerializer.Serialize(line, StateJson.Options) + "\n");
                });
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                // The trial itself reports that its output can't be written.
            }
        }
    }

    private sealed class Log(TrialLogWriter writer) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= LogLevel.Information;

        void ILogger.Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        )
        {
            if (!IsEnabled(logLevel) || state is not IReadOnlyList<KeyValuePair<string, object?>> facts)
            {
                return;
            }

            foreach (var (name, fact) in facts)
            {
                var id = fact switch
                {
                    Quorum quorum => quorum.TrialId,
                    _ when name == Trial => $"{fact}",
                    _ => "",
                };
                if (TrialId.TryParse(id, out var trial))
                {
                    writer.Write(
                        trial,
                        logLevel,
                        formatter(state, exception) + (exception is null ? "" : $": {exception.Message}")
                    );
                    return;
                }
            }
        }
    }
}
