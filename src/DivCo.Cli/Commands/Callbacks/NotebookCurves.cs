using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The curves that a notebook draws: the goal and the first metrics of the live table, for the running trials and the best ones.</summary>
internal sealed class NotebookCurves
{
    private const int MostTrials = 8;
    private const int MostMetrics = 6;
    private const int MostPoints = 150;

    private Dictionary<string, TrialCurves> _shown = [];

    /// <summary>Returns all curves as a line for Python. Null if no trial has changed, or if the server doesn't answer.</summary>
    public async Task<object?> ReadAsync(Func<ClusterConnection> connect, Sweep sweep, CancellationToken cancel)
    {
        var trials = sweep
            .Status.Trials.Where(trial => trial.Step > 0)
            .OrderBy(trial => trial.State != State.Running)
            .ThenBy(SweepTables.SortKey)
            .Take(MostTrials)
            .ToList();
        if (trials.TrueForAll(IsCurrent))
        {
            return null;
        }

        var names = SweepTables.ChooseCurves(sweep).Take(MostMetrics).ToList();
        Dictionary<string, TrialCurves> shown = [];
        try
        {
            using var connection = connect();
            foreach (var trial in trials)
            {
                shown[trial.Id] = IsCurrent(trial)
                    ? _shown[trial.Id]
                    : await ReadAsync(connection, trial, names, cancel);
            }
        }
        catch (Exception e) when (e is RpcException or CommandException || Invocation.IsExpected(e))
        {
            return null; // the table reports a lost server, and the next call reads the curves again
        }

        _shown = shown;
        return new { curves = shown.Values };
    }

    /// <summary>Returns at most <see cref="MostPoints"/> pairs of a step and a value. Each is the mean of neighbouring finite values.</summary>
    public static List<double[]> SelectPoints(IEnumerable<(int Step, double Value)> reported)
    {
        var finite = reported.Where(point => double.IsFinite(point.Value)).OrderBy(point => point.Step).ToList();
        var groups = finite.Chunk(Math.Max(1, (finite.Count + MostPoints - 1) / MostPoints));
        return [.. groups.Select(group => new[] { group[^1].Step, group.Sum(point => point.Value / group.Length) })];
    }

    private bool IsCurrent(Trial trial) =>
        _shown.TryGetValue(trial.Id, out var known) && (known.Revision, known.State) == (trial.Revision, trial.State);

    private static async Task<TrialCurves> ReadAsync(
        ClusterConnection connection,
        Trial trial,
        List<string> names,
        CancellationToken cancel
    )
    {
        using var history = connection.Sweeps.History(new() { TrialId = trial.Id }, connection.Deadline);
        var reports = await history.ResponseStream.ReadAllAsync(cancel).ToListAsync(cancel);
        var points = names.ToDictionary(
            name => name,
            name =>
                SelectPoints(
                    reports.Select(report => (report.Step, report.Metrics.GetValueOrDefault(name, double.NaN)))
                )
        );
        return new(TrialId.Parse(trial.Id).Index, Display.FormatParameters(trial), points, trial.Revision, trial.State);
    }

    /// <param name="Points">By the name of their metric.</param>
    private sealed record TrialCurves(
        int Trial,
        string Parameters,
        Dictionary<string, List<double[]>> Points,
        ulong Revision,
        State State
    );
}
