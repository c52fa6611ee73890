using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Cli.LocalCluster;

/// <summary>Tells the user how a new <c>divco run</c> relates to an earlier one: whose steps it takes over, or why it trains from step 0.</summary>
internal static class EarlierRun
{
    /// <summary>
    /// Returns true if a sweep must not reuse earlier trials, because no hash covers the files of a Python Dataset. With an id from its content, the
    /// user already relies on the step's identity, so the sweep may.
    /// </summary>
    public static bool MustBeFresh(SweepSpec spec, bool hasIdFromContent) =>
        !hasIdFromContent
        && PythonStepFields.HasStep(spec)
        && PythonStepFields.HasPythonData(SweepDefaults.Apply(spec).Trial);

    /// <summary>Passes on a sweep's revisions. When its first trial trains, writes the result of <see cref="Explain"/>.</summary>
    /// <param name="sweeps">The sweeps that the results folder had before this run.</param>
    public static async IAsyncEnumerable<Sweep> WatchAsync(
        IAsyncEnumerable<Sweep> revisions,
        IReadOnlyList<Sweep> sweeps,
        bool mustBeFresh,
        Action<string> write
    )
    {
        var hasBegun = false;
        await foreach (var sweep in revisions)
        {
            if (!hasBegun && sweep.Status.Trials is [{ State: not State.Queued }, ..])
            {
                hasBegun = true;
                if (Explain(sweep, sweeps, mustBeFresh) is { } message)
                {
                    write(message);
                }
            }

            yield return sweep;
        }
    }

    /// <summary>Returns null if the sweep isn't new, or there is nothing to say.</summary>
    /// <param name="mustBeFresh">See <see cref="MustBeFresh"/>.</param>
    public static string? Explain(Sweep sweep, IReadOnlyList<Sweep> sweeps, bool mustBeFresh = false) =>
        sweep.Status.Trials[0] switch
        {
            _ when sweeps.Any(other => other.Id == sweep.Id) => null,
            { Reused: null } => ExplainChanges(sweep, sweeps, mustBeFresh),
            { Reused: var reused } trial when reused.Steps < trial.Steps =>
                $"{trial.Id} goes on from step {reused.Steps} of {reused.TrialId}, which stays as it is; for the new model, name {sweep.Id}",
            _ => null,
        };

    /// <summary>Names the settings that differ from those of the last sweep with this name and kind of step.</summary>
    private static string? ExplainChanges(Sweep sweep, IReadOnlyList<Sweep> sweeps, bool mustBeFresh)
    {
        var old = sweeps
            .Where(other => other.Spec.Name == sweep.Spec.Name && other.Status.Best.Length > 0)
            .Where(other =>
                UploadName.Split(other.Spec.Trial.Step).Name == UploadName.Split(sweep.Spec.Trial.Step).Name
            )
            .Where(other => other.Spec.Trial.Task == sweep.Spec.Trial.Task)
            .MaxBy(other => other.Status.SubmittedAt);
        if (old is null || sweep.Spec.Trial.HasStartFrom)
        {
            return null;
        }

        var before = Select(old.Spec.Trial);
        var now = Select(sweep.Spec.Trial);
        var changes = (
            from path in ParameterPath.In(before, now)
            where !old.Spec.Parameters.ContainsKey(path) && !sweep.Spec.Parameters.ContainsKey(path)
            where !Equals(ParameterPath.Get(before, path), ParameterPath.Get(now, path))
            select path == PythonStepFields.Path
                ? "its step has other code, weights or data"
                : $"{path} is {ParameterPath.Get(now, path) ?? "absent"}, not {ParameterPath.Get(before, path) ?? "absent"}"
        ).ToList();
        var reason = changes switch
        {
            [_, ..] => $"it differs from {old.Id}: {string.Join("; ", changes)}",
            [] when mustBeFresh =>
                $"divco can't see all files of a Dataset; if they are still those of {old.Id}, add --id-from-content to continue it",
            [] => null,
        };
        return reason is null
            ? null
            : $"{sweep.Id} trains from step 0, because {reason}\n{ResultReuse.SuggestStart(old.Status.Best)}";

        static TrialSpec Select(TrialSpec trial) => new(ResultReuse.SelectTraining(trial)) { Dataset = trial.Dataset };
    }
}
