using DivCo.Cli.Connection;
using DivCo.Cli.Spec;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;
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
        var all = (await sweeps.ListSweeps(warnings)).Where(sweep => sweep.Spec?.Trial is not null).ToList();
        var folders = sweeps.Folder is { } results ? new ResultsLayout(results).ListSweeps() : [];
        var unlisted = folders.ExceptBy(all.Select(sweep => sweep.Id), folder => folder.Id);
        return [.. all, .. unlisted.Select(ReadWithoutSummary).OfType<Sweep>()];
    }

    /// <summary>Reads the call and the trials of a result of <see cref="ListAsync"/>.</summary>
    public static async Task<RecordedSweep> ReadAsync(ClusterConnection sweeps, Sweep listed)
    {
        var call = await ReadCallAsync(sweeps, listed.Id);
        return new(listed.Status.Counts is null ? listed : await sweeps.GetSweep(listed.Id, withTrials: true), call);
    }

    public static async Task<SweepCall> ReadCallAsync(ClusterConnection sweeps, string id)
    {
        if (sweeps.Folder is { } results)
        {
            return SweepCall.Read(new ResultsLayout(results).GetSweep(id)) ?? SweepCall.None;
        }

        var request = new GetSweepRequest { Id = id, WithCall = true };
        var sweep = await sweeps.Sweeps.GetAsync(request, sweeps.Deadline);
        return sweep.HasCall ? SweepCall.Parse(sweep.Call.Span) : SweepCall.None;
    }

    /// <summary>Returns a sweep that has neither trials nor counts. Null if the folder has no readable spec.</summary>
    private static Sweep? ReadWithoutSummary(SweepFolder folder)
    {
        if (!File.Exists(folder.SpecPath) || SweepFile.Read(folder.SpecPath) is not { Errors: [] } file)
        {
            return null;
        }

        var record = new DecisionFile(folder, NullLogger.Instance).Read();
        var status = new SweepStatus
        {
            State = record?.Phase == SweepPhase.Succeeded ? State.Succeeded : State.Interrupted,
            SubmittedAt = Timestamp.FromDateTimeOffset(record?.SubmittedAt ?? default),
            Results = folder.Root,
        };
        return new Sweep
        {
            Id = folder.Id,
            Spec = record?.Spec ?? SweepDefaults.Apply(file.Spec),
            Status = status,
        };
    }
}
