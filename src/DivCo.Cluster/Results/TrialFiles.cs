using System.Runtime.CompilerServices;
using DivCo.Cluster.Options;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Export;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cluster.Results;

/// <summary>
/// The files of one trial, as messages of the API. Servers answer with them, and so does <see cref="ResultsReader"/> without
/// a server. Names in requests only select from the listed files; they never become part of a path.
/// </summary>
internal sealed class TrialFiles(TrialId id, TrialFolders folders)
{
    private readonly TrialLog _log = new(folders.Logs);
    private MetricsReader? _metrics;

    public Checkpoint Describe(CheckpointEntry entry) =>
        new()
        {
            TrialId = $"{id}",
            Name = entry.Name,
            Path = Path.Combine(folders.Checkpoints, entry.Name),
            Step = entry.Step,
            Epoch = entry.Epoch,
            Metrics = { entry.Metrics },
            WeightsSha256 = entry.WeightsSha256,
            StateSha256 = entry.StateSha256,
            WrittenAt = entry.WrittenAt.ToTimestamp(),
        };

    /// <summary>Returns the reports after a step. A later call returns only those that were written in the meantime.</summary>
    public IAsyncEnumerable<MetricsReport> ReadReports(int afterStep, CancellationToken cancellation) =>
        (_metrics ??= new MetricsReader(folders.Metrics, afterStep))
            .Read(cancellation)
            .Select(line => new MetricsReport
            {
                Step = line.Step,
                At = line.At?.ToTimestamp(),
                Metrics = { line.Metrics.ToDictionary() },
            });

    /// <summary>Returns the lines of the trial's log that were written since the last call.</summary>
    public async IAsyncEnumerable<LogLine> ReadLog()
    {
        while (await Task.Run(_log.Read) is { Count: > 0 } lines)
        {
            foreach (var line in lines)
            {
                yield return line;
            }
        }
    }

    public List<Sample> ListSamples() =>
        !Directory.Exists(folders.Samples)
            ? []
            :
            [
                .. Directory
                    .EnumerateFiles(folders.Samples, "step-*.png")
                    .Order(StringComparer.Ordinal)
                    .Select(path => new Sample
                    {
                        TrialId = $"{id}",
                        Name = Path.GetFileName(path),
                        Path = path,
                    }),
            ];

    public IAsyncEnumerable<FileChunk> ReadSample(DownloadSampleRequest request, CancellationToken cancellation)
    {
        var name = Choose("sample", request.Name, [.. ListSamples().Select(sample => sample.Name)]);
        var path = Path.Combine(folders.Samples, name);
        if (!request.Small)
        {
            return FileStreaming.Read(name, FileStreaming.Open(path), cancellation);
        }

        var picture = new MemoryStream(Thumbnail.Create(File.ReadAllBytes(path)));
        return FileStreaming.Read(Path.ChangeExtension(name, ".webp"), picture, cancellation);
    }

    /// <summary>Opens all files of a checkpoint before it returns the first chunk, so that the trial may delete them in the meantime.</summary>
    /// <param name="name">Name of the checkpoint. Empty for the last one.</param>
    /// <param name="list">Returns the trial's current checkpoints, oldest first.</param>
    public async IAsyncEnumerable<FileChunk> ReadCheckpoint(
        string name,
        Func<Task<IReadOnlyList<Checkpoint>>> list,
        [EnumeratorCancellation] CancellationToken cancellation
    )
    {
        var files = await Open(name, list);
        try
        {
            foreach (var file in files)
            {
                await foreach (var chunk in FileStreaming.Read(file.Name, file, cancellation))
                {
                    yield return chunk;
                }
            }
        }
        finally
        {
            files.ForEach(file => file.Dispose());
        }
    }

    private async Task<List<FileStream>> Open(string name, Func<Task<IReadOnlyList<Checkpoint>>> list)
    {
        for (string? gone = null; ; )
        {
            var chosen = Choose("checkpoint", name, [.. (await list()).Select(checkpoint => checkpoint.Name)]);
            var folder = Path.Combine(folders.Checkpoints, chosen);
            if (OpenAll(() => Directory.EnumerateFiles(folder).Order(StringComparer.Ordinal)) is { Count: > 0 } files)
            {
                return files;
            }

            // A trial removes a checkpoint from its list before it deletes the files. If a listed checkpoint has no files, another program deleted
            // them.
            gone =
                gone != chosen
                    ? chosen
                    : throw NotFound(
                        $"the files of {chosen} are missing in {folder}: another program removed them, or this server has a different results folder than the other servers"
                    );
        }
    }

    /// <summary>Opens some files. Null if one of them or their folder is missing.</summary>
    public static List<FileStream>? OpenAll(Func<IEnumerable<string>> paths)
    {
        List<FileStream> files = [];
        try
        {
            foreach (var path in paths())
            {
                files.Add(FileStreaming.Open(path));
            }
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            files.ForEach(file => file.Dispose());
            return null;
        }

        return files;
    }

    /// <summary>Returns the wanted name if it's there, or the last name if none is wanted.</summary>
    private string Choose(string kind, string wanted, List<string> there) =>
        there.FindLast(name => wanted == "" || name == wanted)
        ?? throw NotFound(
            $"{id} has no {kind} {(wanted == "" ? "yet" : $"'{wanted}'")}; available: {string.Join(", ", there.DefaultIfEmpty("none"))}"
        );

    private static RpcException NotFound(string message) => new(new Status(StatusCode.NotFound, message));
}
