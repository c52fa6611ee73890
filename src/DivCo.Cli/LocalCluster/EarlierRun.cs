using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Settings;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cli.LocalCluster;

/// <summary>Tells the user how a new sweep relates to an earlier one: whose steps it takes over, or why it trains from step 0.</summary>
internal static class EarlierRun
{
    private const int MostShownChanges = 3;

    /// <summary>Passes on a sweep's revisions. When any trial has begun, writes the result of <see cref="Explain"/>.</summary>
    /// <param name="sweeps">The sweeps that the results folder had before this run.</param>
    public static async IAsyncEnumerable<Sweep> WatchAsync(
        IAsyncEnumerable<Sweep> revisions,
        IReadOnlyList<Sweep> sweeps,
        Action<string> write
    )
    {
        var hasBegun = false;
        await foreach (var sweep in revisions)
        {
            if (!hasBegun && FindBegun(sweep) is not null)
            {
                hasBegun = true;
                if (Explain(sweep, sweeps) is { } message)
                {
                    write(message);
                }
            }

            yield return sweep;
        }
    }

    /// <summary>Returns null if the sweep isn't new, or there is nothing to say.</summary>
    public static string? Explain(Sweep sweep, IReadOnlyList<Sweep> sweeps) =>
        FindBegun(sweep) switch
        {
            _ when sweeps.Any(other => other.Id == sweep.Id) => null,
            { Reused: null } => ExplainChanges(sweep, sweeps),
            { Reused: var reused } trial when reused.Steps < trial.Steps =>
                $"{trial.Id} goes on from step {reused.Steps} of {reused.TrialId}, which stays as it is; for the new model, name {sweep.Id}",
            _ => null,
        };

    /// <summary>Returns the first trial that isn't queued. That needn't be trial 0, because trials ask for devices at the same time.</summary>
    private static Trial? FindBegun(Sweep sweep) =>
        sweep.Status.Trials.FirstOrDefault(trial => trial.State != State.Queued);

    /// <summary>Names the settings that differ from those of the last sweep of the same project.</summary>
    private static string? ExplainChanges(Sweep sweep, IReadOnlyList<Sweep> sweeps)
    {
        var old = sweeps
            .Where(other => other.Status.Best.Length > 0 && IsSameProject(other.Spec, sweep.Spec))
            .MaxBy(other => other.Status.SubmittedAt);
        if (old is null || sweep.Spec.Trial.HasStartFrom)
        {
            return null;
        }

        // One setting can bring many others with their defaults, so those that both sweeps have come first.
        var changes = ListChanges(old.Spec, sweep.Spec)
            .OrderBy(change => change.Before is null || change.Now is null)
            .ToList();
        var shown = string.Join("; ", changes.Take(MostShownChanges).Select(Describe));
        var reason = changes switch
        {
            { Count: > MostShownChanges } =>
                $"it differs from {old.Id}: {shown}; and {changes.Count - MostShownChanges} more",
            [_, ..] => $"it differs from {old.Id}: {shown}",
            [] => null,
        };
        return reason is null
            ? null
            : $"{sweep.Id} trains from step 0, because {reason}\n{ResultReuse.SuggestStart(old.Status.Best)}";

        static string Describe(Change change) =>
            change.Path == PythonStepFields.Path
                ? "its step has other code, weights or data"
                : $"{change.Path} is {Show(change.Now)}, not {Show(change.Before)}";

        static string Show(object? value) =>
            value is Value argument ? ArgumentValue.Show(argument) : $"{value ?? "absent"}";
    }

    /// <summary>Many steps have the same name. One with other code, and with other images or sizes too, is taken for another project.</summary>
    private static bool IsSameProject(SweepSpec old, SweepSpec next)
    {
        var hasSameStepName = UploadName.Split(old.Trial.Step).Name == UploadName.Split(next.Trial.Step).Name;
        if (old.Name != next.Name || !hasSameStepName || old.Trial.Task != next.Trial.Task)
        {
            return false;
        }

        var groups = ListChanges(old, next).ConvertAll(change => change.Path.Split('.')[0]);
        return !groups.Contains(PythonStepFields.Path) || !groups.Exists(group => group is "dataset" or "model");
    }

    /// <summary>Returns the fixed settings that differ, and that decide the weights.</summary>
    private static List<Change> ListChanges(SweepSpec old, SweepSpec next)
    {
        var before = Select(old.Trial);
        var now = Select(next.Trial);
        return
        [
            .. from path in ParameterPath.In(before, now)
            where !old.Parameters.ContainsKey(path) && !next.Parameters.ContainsKey(path)
            let change = new Change(path, ParameterPath.Get(before, path), ParameterPath.Get(now, path))
            where !Equals(change.Before, change.Now)
            select change,
        ];

        static TrialSpec Select(TrialSpec trial)
        {
            const string Folder = "dataset.path";
            var training = ResultReuse.SelectTraining(trial);
            ParameterPath.Set(training, Folder, ParameterPath.Get(trial, Folder));
            return training;
        }
    }

    private sealed record Change(string Path, object? Before, object? Now);
}
