using System.Diagnostics;
using System.Text.Json;
using System.Text.RegularExpressions;
using System.Threading.Channels;
using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Storage;
using DivCo.Collectives.Exchange;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Trials;

/// <summary>
/// Logger that saves this server's messages about a trial next to the trial's other files, for <c>divco logs</c>. Logging never blocks.
/// If the file system is too slow or rejects the write, lines are lost here but remain in the server's own log. It also saves what steps print.
/// </summary>
internal sealed partial class TrialLogWriter(ServerOptions options, LoggedSweeps sweeps, TimeProvider time)
    : ILoggerProvider
{
    private const string Trial = "Trial";
    private const int Backlog = 10_000;
    private const int MaxOutputLength = 4000;

    /// <summary>A trial's log on one server takes no more output once it has this size. The server's own messages still fit.</summary>
    private const long MaxOutputBytes = 16 << 20;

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

    /// <summary>Saves a line that a trial's step or metric has printed.</summary>
    public void WriteOutput(TrialId trial, string line)
    {
        // Steps must not control the terminal of whoever reads the log.
        var plain = Escapes().Replace(line, "");
        Write(trial, TrialLog.OutputLevel, plain.Length > MaxOutputLength ? $"{plain[..MaxOutputLength]}..." : plain);
    }

    [GeneratedRegex(@"\e\[[0-9;?]*[A-Za-z]|[\p{Cc}-[\t]]")]
    private static partial Regex Escapes();

    private static async Task AppendAsync(string path, IEnumerable<LogLine> lines)
    {
        Directory.CreateDirectory(Path.GetDirectoryName(path)!);
        await using var file = PrivateLog.Open(path);
        foreach (var line in lines)
        {
            var hadRoom = file.Position < MaxOutputBytes;
            if (hadRoom || line.Level != TrialLog.OutputLevel)
            {
                await file.WriteAsync(Encode(line));
            }

            if (hadRoom && file.Position >= MaxOutputBytes)
            {
                var notice =
                    $"this log has {MaxOutputBytes >> 20} MiB, so it leaves out what your code prints from now on";
                await file.WriteAsync(Encode(new LogLine(line) { Level = TrialLog.OutputLevel, Text = notice }));
            }
        }

        static byte[] Encode(LogLine line) =>
            [.. JsonSerializer.SerializeToUtf8Bytes(line, StateJson.Options), (byte)'\n'];
    }

    private void Write(TrialId trial, string level, string text)
    {
        LazyInitializer.EnsureInitialized(ref _pump, () => Task.Run(Pump));
        var line = new LogLine
        {
            At = time.GetUtcNow().ToTimestamp(),
            Level = level,
            Text = text,
            TraceId = Activity.Current is { Recorded: true } span ? span.TraceId.ToHexString() : "",
        };
        _queue.Writer.TryWrite((trial, line));
    }

    private async Task Pump()
    {
        while (await _queue.Reader.WaitToReadAsync())
        {
            List<(TrialId Trial, LogLine Line)> waiting = [];
            while (waiting.Count < Backlog && _queue.Reader.TryRead(out var next))
            {
                waiting.Add(next);
            }

            foreach (var lines in waiting.GroupBy(one => one.Trial, one => one.Line))
            {
                await SaveAsync(lines.Key, lines);
            }
        }
    }

    private async Task SaveAsync(TrialId trial, IEnumerable<LogLine> lines)
    {
        if (sweeps.FindClaim(trial.Sweep) is not { } claim)
        {
            return;
        }

        try
        {
            var folders = options.GetTrialFolders(trial);
            var file = options.GetSweepFolder(trial.Sweep).Resolve(folders.GetLog(options.Name));
            await claim.WriteAsync(file, pinned => AppendAsync(pinned, lines));
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The trial itself reports that its output can't be written.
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
                        ClusterTelemetry.ToSnakeCase(logLevel),
                        formatter(state, exception) + (exception is null ? "" : $": {exception.Message}")
                    );
                    return;
                }
            }
        }
    }
}
