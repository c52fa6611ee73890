using DivCo.Api.V1;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Workers;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;

namespace DivCo.Cluster.Results;

/// <summary>
/// The files of one trial, as messages of the API. Servers answer with them, and so does <c>ResultsReader</c> without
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
            Path = folders.GetCheckpoint(entry.Name),
            Step = entry.Step,
            Epoch = entry.Epoch,
            Metrics = { entry.HasMetrics ? entry.Metrics : [] }, // its losses alone must not make it the best one
            WeightsSha256 = entry.WeightsSha256,
            StateSha256 = entry.StateSha256,
            WrittenAt = entry.WrittenAt.ToTimestamp(),
        };

    /// <summary>Returns the reports after a step. A later call returns only those that were written in the meantime.</summary>
    public IAsyncEnumerable<MetricsReport> ReadReports(int afterStep, CancellationToken cancellation)
    {
        folders.CheckLinks();
        return (_metrics ??= new MetricsReader(folders.Metrics, afterStep))
            .Read(cancellation)
            .Select(line => new MetricsReport
            {
                Step = line.Step,
                At = line.At?.ToTimestamp(),
                Metrics = { line.Metrics.ToDictionary() },
            });
    }

    /// <summary>Returns the trial with the skipped updates in its folder.</summary>
    public Trial AddSkips(Trial trial) => trial.FirstSkip == "" ? trial : new Trial(trial) { Skips = { ReadSkips() } };

    /// <summary>Returns the lines of the trial's log that were written since the last call.</summary>
    public async IAsyncEnumerable<LogLine> ReadLog()
    {
        folders.CheckLinks();
        while (await Task.Run(_log.Read) is { Count: > 0 } lines)
        {
            foreach (var line in lines)
            {
                yield return line;
            }
        }
    }

    public List<Sample> ListSamples()
    {
        folders.CheckLinks();
        return
        [
            .. folders
                .ListPictures()
                .Select(picture => new Sample
                {
                    TrialId = $"{id}",
                    Name = Path.GetFileName(picture.Path),
                    Path = picture.Path,
                }),
        ];
    }

    /// <exception cref="RpcException">The trial has no such picture.</exception>
    public FileChunk ReadSample(DownloadSampleRequest request)
    {
        var sample = ListSamples().FindLast(one => request.Name == "" || one.Name == request.Name)
            ?? throw new RpcException(
                new Status(
                    StatusCode.NotFound,
                    request.Name == ""
                        ? $"{id} has no picture yet; a loop only gets one if its validate returns images"
                        : $"{id} has no picture '{request.Name}'"
                )
            );
        try
        {
            var (ending, bytes) = StoredPicture.SelectPart(File.ReadAllBytes(sample.Path), request);
            return new() { File = Path.ChangeExtension(sample.Name, ending), Data = ByteString.CopyFrom(bytes.Span) };
        }
        catch (InvalidDataException e)
        {
            throw new RpcException(new Status(StatusCode.NotFound, $"{id}, {sample.Name}: {e.Message}"));
        }
    }

    private IReadOnlyList<TrialSkip> ReadSkips()
    {
        try
        {
            folders.CheckLinks();
            return SkipFile.Read(folders.Skips);
        }
        catch (OutsideFolderException)
        {
            return []; // the trial's reason names the link
        }
    }
}
