using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Spec;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using DivCo.Workers;
using Google.Protobuf.WellKnownTypes;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cli.Commands;

/// <summary>An earlier sweep with its trials, and the record of the call that began it.</summary>
/// <param name="Call">Empty for a sweep that another client has submitted.</param>
internal sealed record RecordedSweep(Sweep Sweep, SweepCall Call)
{
    public string Id => Sweep.Id;

    public bool IsFinished => Sweep.Status.State == State.Succeeded || Sweep.Status.HasDiverged();

    /// <summary>Lists all sweeps without their trials. In a folder, that includes those whose summary is missing or damaged.</summary>
    public static async Task<List<Sweep>> ListAsync(ClusterConnection sweeps, List<string> warnings)
    {
        var all = (await sweeps.ListSweepsAsync(warnings)).Where(sweep => sweep.Spec?.Trial is not null).ToList();
        var folders = sweeps.Folder is { } results ? new ResultsLayout(results).ListSweeps() : [];
        var unlisted = folders.ExceptBy(all.Select(sweep => sweep.Id), folder => folder.Id);
        List<Sweep> found = [.. all, .. unlisted.Select(ReadWithoutSummary).OfType<Sweep>()];

        // Without its unknown settings, a sweep of another version could pass for an equal one. Servers don't list it anyway.
        return found.FindAll(sweep => sweeps.Folder is null || OtherVersion.Explain(new(sweep.Status.Results)) is null);
    }

    /// <summary>Reads the call and the trials of a result of <see cref="ListAsync"/>.</summary>
    public static async Task<RecordedSweep> ReadAsync(ClusterConnection sweeps, Sweep listed)
    {
        var call = await ReadCallAsync(sweeps, listed.Id);
        return new(
            listed.Status.Counts is null ? listed : await sweeps.GetSweepAsync(listed.Id, withTrials: true),
            call
        );
    }

    public static async Task<SweepCall> ReadCallAsync(ClusterConnection sweeps, string id)
    {
        try
        {
            if (sweeps.Folder is { } results)
            {
                return SweepCall.Read(new ResultsLayout(results).GetSweep(id)) ?? SweepCall.None;
            }

            var request = new GetSweepRequest { Id = id, WithCall = true };
            var sweep = await sweeps.Sweeps.GetAsync(request, sweeps.Deadline);
            return sweep.HasCall ? SweepCall.Parse(sweep.Call.Span) : SweepCall.None;
        }
        catch (Exception e)
            when (e is IOException or InvalidDataException or RpcException { StatusCode: StatusCode.DataLoss })
        {
            return SweepCall.None; // it must not keep other calls from training, and a server names the file if this sweep continues
        }
    }

    /// <summary>Returns a sweep that has neither trials nor counts. Null if the folder has no readable spec.</summary>
    private static Sweep? ReadWithoutSummary(SweepFolder folder)
    {
        if (!File.Exists(folder.SpecPath))
        {
            return null;
        }

        var draft = SweepFile.ReadDraft(folder.SpecPath) with { IsStored = true };
        if (draft.Resolve() is not { Errors: [] } file)
        {
            return null;
        }

        var record = new DecisionFile(folder, NullLogger.Instance).Read();
        var unfinished = RunFolder.FindHolder(folder) is null ? State.Interrupted : State.Running;
        var status = new SweepStatus
        {
            State = record?.Phase == SweepPhase.Succeeded ? State.Succeeded : unfinished,
            SubmittedAt = Timestamp.FromDateTimeOffset(record?.SubmittedAt ?? default),
            Results = folder.Root,
        };
        return new Sweep
        {
            Id = folder.Id,
            Spec = record?.Spec ?? file.Resolved.Complete,
            Status = status,
        };
    }
}
