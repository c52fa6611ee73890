using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Protocol.V1;
using Google.Protobuf;
using Google.Protobuf.Collections;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Protocol;

/// <summary>
/// Answers the API's read calls from a results folder, without a server. It reads the last <c>sweep.json</c> that a server wrote, and the
/// checkpoints, pictures and metrics beside it. Calls that change something need a server.
/// </summary>
public sealed class ResultsReader(string folder) : CallInvoker
{
    private const string FileName = "sweep.json";
    private const int MaxBytes = 1 << 30,
        ChunkBytes = 1 << 20,
        MaxPage = 1000;

    /// <summary>Cache of sweeps by id, with the modification time of their files. An open browser page requests the sweeps every second.</summary>
    private readonly ConcurrentDictionary<string, (DateTime Written, Sweep Sweep)> _read = [];

    /// <summary>Returns true if a folder has results of at least one sweep.</summary>
    public static bool HasSweeps(string folder) => Directory.Exists(folder) && Ids(folder).Any();

    /// <summary>
    /// Returns the results folder for a path: the path itself, or its parent if the path is the folder of a single sweep.
    /// </summary>
    public static string FolderOf(string path)
    {
        var full = Path.TrimEndingDirectorySeparator(Path.GetFullPath(path));
        return File.Exists(Path.Combine(full, FileName)) ? Path.GetDirectoryName(full)! : full;
    }

    public override AsyncUnaryCall<TResponse> AsyncUnaryCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    ) =>
        new(
            Task.Run(() => (TResponse)Answer(request)),
            Task.FromResult(new Metadata()),
            () => Status.DefaultSuccess,
            () => [],
            () => { }
        );

    public override AsyncServerStreamingCall<TResponse> AsyncServerStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    )
    {
        IEnumerable<IMessage> answers = request switch
        {
            HistoryRequest history => Reports(history),
            LogsRequest logs => FindTrials(logs.TrialId).SelectMany(trial => LogLines(trial.Id)),
            DownloadSampleRequest sample => ReadChunks([
                Choose(Files(sample.TrialId, "samples", "step-*.png"), Path.GetFileName, sample.Name, sample.TrialId),
            ]),
            DownloadCheckpointRequest checkpoint => ReadChunks(
                Directory
                    .EnumerateFiles(
                        Choose(
                            Checkpoints(checkpoint.TrialId).Select(one => one.Path),
                            Path.GetFileName,
                            checkpoint.Name,
                            checkpoint.TrialId
                        )
                    )
                    .Order(StringComparer.Ordinal)
            ),
            _ => throw NeedsServer(),
        };
        return new(
            new Answers<TResponse>(answers),
            Task.FromResult(new Metadata()),
            () => Status.DefaultSuccess,
            () => [],
            () => { }
        );
    }

    public override TResponse BlockingUnaryCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options,
        TRequest request
    ) => throw NeedsServer();

    public override AsyncClientStreamingCall<TRequest, TResponse> AsyncClientStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options
    ) => throw NeedsServer();

    public override AsyncDuplexStreamingCall<TRequest, TResponse> AsyncDuplexStreamingCall<TRequest, TResponse>(
        Method<TRequest, TResponse> method,
        string? host,
        CallOptions options
    ) => throw NeedsServer();

    /// <summary>Reads a sweep. If its file can't be read, returns a failed sweep with the reason, so that the other sweeps are still shown.</summary>
    private Sweep ReadOrExplain(string id)
    {
        try
        {
            return Read(id);
        }
        catch (RpcException e)
        {
            return new Sweep
            {
                Id = id,
                Spec = new SweepSpec { Name = id },
                Status = new SweepStatus { State = State.Failed, Reason = e.Status.Detail },
            };
        }
    }

    private object Answer(object request) =>
        request switch
        {
            GetSweepRequest sweep => Read(sweep.Id),
            ListSweepsRequest => new ListSweepsResponse
            {
                Sweeps =
                {
                    Ids(folder)
                        .Select(ReadOrExplain)
                        .Select(WithoutTrials)
                        .OrderBy(sweep => sweep.Id, StringComparer.Ordinal),
                },
            },
            GetTrialRequest trial => Find(trial.Id),
            ListTrialsRequest trials => Page(trials),
            ListCheckpointsRequest checkpoints => new ListCheckpointsResponse
            {
                Checkpoints = { Checkpoints(checkpoints.TrialId) },
            },
            GetAccessRequest => new Access { Name = Environment.UserName, Role = "viewer" },
            ListSamplesRequest samples => new ListSamplesResponse
            {
                Samples =
                {
                    Files(samples.TrialId, "samples", "step-*.png")
                        .Select(path => new Sample
                        {
                            TrialId = samples.TrialId,
                            Name = Path.GetFileName(path),
                            Path = path,
                        }),
                },
            },
            _ => throw NeedsServer(),
        };

    /// <summary>Returns a page of trials like a server does, with the requested states and order.</summary>
    private ListTrialsResponse Page(ListTrialsRequest request)
    {
        var sweep = Read(request.SweepId);
        var trials = sweep.Status.Trials.Where(trial =>
            (request.States.Count == 0 || request.States.Contains(trial.State))
            && (request.ChangedAfter == 0 || trial.Revision > request.ChangedAfter)
        );
        if (request.OrderBy == "value")
        {
            trials = trials.OrderBy(trial => trial.HasRank ? trial.Rank : int.MaxValue);
        }

        var from = int.TryParse(request.PageToken, out var next) ? next : 0;
        var size = request.PageSize == 0 ? MaxPage : request.PageSize;
        var page = trials.Skip(from).Take(size + 1).ToList();
        return new ListTrialsResponse
        {
            Trials = { page.Take(size) },
            NextPageToken = page.Count > size ? $"{from + size}" : "",
            Revision = sweep.Status.Revision,
        };
    }

    /// <summary>Returns the path with the requested name, or the last path if no name was given.</summary>
    private static string Choose(IEnumerable<string> paths, Func<string, string?> name, string wanted, string trial) =>
        paths.LastOrDefault(path => wanted == "" || name(path) == wanted)
        ?? throw new RpcException(new Status(StatusCode.NotFound, $"trial {trial} has no file '{wanted}'"));

    /// <summary>Reads files in the same chunks that a server sends. Each chunk has the size and the hash of its file.</summary>
    private static IEnumerable<FileChunk> ReadChunks(IEnumerable<string> paths)
    {
        foreach (var path in paths)
        {
            using var file = File.OpenRead(path);
            var hash = Convert.ToHexStringLower(SHA256.HashData(file));
            file.Position = 0;
            do
            {
                var buffer = new byte[Math.Min(ChunkBytes, file.Length - file.Position)];
                file.ReadExactly(buffer);
                yield return new FileChunk
                {
                    File = Path.GetFileName(path),
                    Size = (ulong)file.Length,
                    Sha256 = hash,
                    Data = UnsafeByteOperations.UnsafeWrap(buffer),
                };
            } while (file.Position < file.Length);
        }
    }

    private Sweep Read(string id)
    {
        var file = new FileInfo(Path.Combine(folder, id, FileName));
        var written = file.Exists ? file.LastWriteTimeUtc : default;
        if (!_read.TryGetValue(id, out var known) || known.Written != written)
        {
            known = (written, Read(id, file));
            _read[id] = known;
        }

        return known.Sweep.Clone();
    }

    /// <summary>
    /// Returns the sweep as a server last wrote it. Updates its id and paths, because the folder may have been copied or moved since.
    /// </summary>
    private Sweep Read(string id, FileInfo file)
    {
        if (!SweepId.IsValid(id) || !file.Exists)
        {
            throw new RpcException(
                new Status(StatusCode.NotFound, $"there is no sweep {id} in {folder}, and no server is running")
            );
        }

        try
        {
            var sweep =
                file.Length <= MaxBytes
                    ? ResultsJson.Read<Sweep>(File.ReadAllText(file.FullName))
                    : throw new InvalidDataException($"has more than {MaxBytes} bytes");
            sweep.Status.Best = Renamed(sweep.Status.Best, id);
            foreach (var member in sweep.Status.Front)
            {
                member.TrialId = Renamed(member.TrialId, id);
            }

            foreach (var trial in sweep.Status.Trials)
            {
                trial.Id = Renamed(trial.Id, id);
                trial.Sample = RelocatePath(trial.Sample, id, sweep);
                if (trial.Checkpoint is { } checkpoint)
                {
                    checkpoint.Path = RelocatePath(checkpoint.Path, id, sweep);
                    checkpoint.TrialId = trial.Id;
                }
            }

            sweep.Id = id;
            sweep.Status.Results = Path.Combine(folder, id);
            if (sweep.Status.State is State.Running or State.Stopping or State.Queued)
            {
                sweep.Status.Reason =
                    $"its servers have shut down; to resume it, run 'divco run FILE --id {id}'; last status: {sweep.Status.Reason}";
            }

            return sweep;
        }
        catch (Exception e)
            when (e
                    is InvalidProtocolBufferException
                        or InvalidJsonException
                        or InvalidDataException
                        or IOException
                        or UnauthorizedAccessException
            )
        {
            throw new RpcException(new Status(StatusCode.DataLoss, $"{file.FullName} can't be read: {e.Message}"));
        }
    }

    private string RelocatePath(string path, string id, Sweep sweep) =>
        sweep.Status.Results.Length > 0 && path.StartsWith(sweep.Status.Results + "/", StringComparison.Ordinal)
            ? Path.Combine(folder, id, path[(sweep.Status.Results.Length + 1)..])
            : path;

    private static string Renamed(string trial, string sweep) =>
        TrialId.TryParse(trial, out var id) ? new TrialId(sweep, id.Index).ToString() : trial;

    private Trial Find(string id) =>
        Read(TrialId.TryParse(id, out var trial) ? trial.Sweep : id).Status.Trials.FirstOrDefault(one => one.Id == id)
        ?? throw new RpcException(
            new Status(StatusCode.NotFound, $"there is no trial {id} in {folder}, and no server is running")
        );

    /// <summary>Returns the trial with this id. For the id of a sweep, returns all trials of the sweep.</summary>
    private RepeatedField<Trial> FindTrials(string id) =>
        TrialId.TryParse(id, out _) ? [Find(id)] : Read(id).Status.Trials;

    private IEnumerable<Checkpoint> Checkpoints(string trialId) =>
        from manifest in Files(trialId, "checkpoints", "manifest.json")
        let checkpoint = Describe(trialId, manifest)
        where checkpoint is not null
        orderby checkpoint.Step, checkpoint.Epoch
        select checkpoint;

    /// <summary>
    /// Returns the files of a trial in ordinal order, including those in subfolders, because each checkpoint has a folder of its own.
    /// </summary>
    private IEnumerable<string> Files(string trialId, string kind, string pattern) =>
        FilesOf(TrialId.Parse(Find(trialId).Id), kind, pattern);

    private IEnumerable<string> FilesOf(TrialId trial, string kind, string pattern)
    {
        var place = Path.Combine(folder, trial.Sweep, "trials", $"{trial.Index}", kind);
        return Directory.Exists(place)
            ? Directory.EnumerateFiles(place, pattern, SearchOption.AllDirectories).Order(StringComparer.Ordinal)
            : [];
    }

    private static Checkpoint? Describe(string trialId, string path)
    {
        try
        {
            using var manifest = JsonDocument.Parse(File.ReadAllText(path));
            var (root, place) = (manifest.RootElement, Path.GetDirectoryName(path)!);
            var checkpoint = new Checkpoint
            {
                TrialId = trialId,
                Name = Path.GetFileName(place),
                Path = place,
                Step = root.GetProperty("step").GetInt32(),
                Epoch = root.GetProperty("epoch").GetUInt32(),
                WeightsSha256 = root.GetProperty("weights_sha256").GetString(),
                StateSha256 = root.GetProperty("state_sha256").GetString(),
                WrittenAt = root.GetProperty("written_at").GetDateTimeOffset().ToTimestamp(),
            };
            checkpoint.Metrics.Add(ReadNumbers(root.GetProperty("metrics")));
            foreach (var (name, value) in ReadResults(place, "samples.json").Concat(ReadResults(place, "figures.json")))
            {
                checkpoint.Metrics[name] = value;
            }

            return checkpoint;
        }
        catch (Exception e)
            when (e
                    is JsonException
                        or KeyNotFoundException
                        or InvalidOperationException
                        or FormatException
                        or IOException
                        or UnauthorizedAccessException
            )
        {
            return null; // the manifest is incomplete, or from a newer release
        }
    }

    /// <summary>Reads metrics that a checkpoint got after it was saved, from a file beside its manifest.</summary>
    private static Dictionary<string, double> ReadResults(string checkpoint, string name)
    {
        var path = Path.Combine(checkpoint, name);
        if (!File.Exists(path))
        {
            return [];
        }

        try
        {
            using var figures = JsonDocument.Parse(File.ReadAllText(path));
            return ReadNumbers(figures.RootElement.GetProperty("metrics"));
        }
        catch (Exception e) when (e is JsonException or KeyNotFoundException or InvalidOperationException)
        {
            return []; // the file is damaged; the checkpoint itself is complete
        }
    }

    private IEnumerable<MetricsReport> Reports(HistoryRequest request)
    {
        _ = Find(request.TrialId);
        var trial = TrialId.Parse(request.TrialId);
        var path = Path.Combine(folder, trial.Sweep, "trials", $"{trial.Index}", "metrics.jsonl");
        foreach (var line in File.Exists(path) ? File.ReadLines(path) : [])
        {
            if (Report(line) is { } report && report.Step > request.AfterStep)
            {
                yield return report;
            }
        }
    }

    /// <summary>Reads the log lines that all servers wrote about a trial, oldest first.</summary>
    private IEnumerable<LogLine> LogLines(string trialId) =>
        FilesOf(TrialId.Parse(trialId), "logs", "*.jsonl")
            .SelectMany(path => LogLines(trialId, path))
            .OrderBy(line => line.At);

    /// <summary>Reads the log lines that one server wrote about a trial.</summary>
    private static IEnumerable<LogLine> LogLines(string trialId, string path)
    {
        var parser = new JsonParser(JsonParser.Settings.Default.WithIgnoreUnknownFields(true));
        foreach (var text in File.ReadLines(path))
        {
            LogLine line;
            try
            {
                line = parser.Parse<LogLine>(text);
            }
            catch (Exception e) when (e is InvalidProtocolBufferException or InvalidJsonException)
            {
                continue; // the server was killed while it wrote this line
            }

            (line.Server, line.TrialId) = (Path.GetFileNameWithoutExtension(path), trialId);
            yield return line;
        }
    }

    private static MetricsReport? Report(string line)
    {
        try
        {
            using var json = JsonDocument.Parse(line);
            var report = new MetricsReport { Step = json.RootElement.GetProperty("step").GetInt32() };
            report.At =
                json.RootElement.TryGetProperty("at", out var at) && at.TryGetDateTimeOffset(out var time)
                    ? time.ToTimestamp()
                    : null;
            report.Metrics.Add(ReadNumbers(json.RootElement.GetProperty("metrics")));
            return report;
        }
        catch (Exception e)
            when (e is JsonException or KeyNotFoundException or InvalidOperationException or FormatException)
        {
            return null; // the server was killed while it wrote this line
        }
    }

    /// <summary>Reads numbers by name. NaN and infinities are null.</summary>
    private static Dictionary<string, double> ReadNumbers(JsonElement metrics) =>
        metrics
            .EnumerateObject()
            .ToDictionary(
                metric => metric.Name,
                metric => metric.Value.ValueKind == JsonValueKind.Null ? double.NaN : metric.Value.GetDouble()
            );

    private static IEnumerable<string> Ids(string folder) =>
        Directory
            .EnumerateDirectories(folder)
            .Where(place => File.Exists(Path.Combine(place, FileName)))
            .Select(place => Path.GetFileName(place))
            .Where(SweepId.IsValid);

    private static Sweep WithoutTrials(Sweep sweep)
    {
        sweep.Status.Trials.Clear();
        return sweep;
    }

    private static RpcException NeedsServer() =>
        new(
            new Status(
                StatusCode.FailedPrecondition,
                "this command needs a running server; start one in this folder with 'divco serve', or name one with --server"
            )
        );

    private sealed class Answers<T>(IEnumerable<IMessage> answers) : IAsyncStreamReader<T>
    {
        private readonly IEnumerator<IMessage> _answers = answers.GetEnumerator();

        public T Current => (T)_answers.Current;

        public Task<bool> MoveNext(CancellationToken cancellationToken)
        {
            var hasNext = _answers.MoveNext();
            if (!hasNext)
            {
                _answers.Dispose();
            }

            return Task.FromResult(hasNext);
        }
    }
}
