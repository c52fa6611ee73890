using DivCo.Cluster.Trials;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.LocalCluster;

/// <summary>The explanation of why a <c>divco run</c> trains from step 0, although the user has run a file with the same name before.</summary>
internal static class ChangedFile
{
    /// <summary>Passes on a sweep's revisions. When its first trial trains, writes the result of <see cref="Explain"/>.</summary>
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
            if (!hasBegun && sweep.Status.Trials is [{ State: not State.Queued }, ..])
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

    /// <summary>Names the settings that differ from those of the last sweep with this name and kind of step. Null if there are none, or the sweep continues some work.</summary>
    public static string? Explain(Sweep sweep, IReadOnlyList<Sweep> sweeps)
    {
        var old = sweeps
            .Where(other => other.Spec.Name == sweep.Spec.Name && other.Status.Best.Length > 0)
            .Where(other =>
                other.Spec.Trial.HasStep == sweep.Spec.Trial.HasStep && other.Spec.Trial.Task == sweep.Spec.Trial.Task
            )
            .MaxBy(other => other.Status.SubmittedAt);
        if (
            old is null
            || sweeps.Any(other => other.Id == sweep.Id)
            || sweep.Spec.Trial.HasStartFrom
            || sweep.Status.Trials[0].Reused is not null
        )
        {
            return null;
        }

        var before = Select(old.Spec.Trial);
        var now = Select(sweep.Spec.Trial);
        if (before.HasSteps != now.HasSteps)
        {
            // The steps only count with a schedule, so the change of schedule is the whole reason.
            before.ClearSteps();
            now.ClearSteps();
        }

        var changes = (
            from path in ParameterPath.In(before, now)
            where !old.Spec.Parameters.ContainsKey(path) && !sweep.Spec.Parameters.ContainsKey(path)
            where !Equals(ParameterPath.Get(before, path), ParameterPath.Get(now, path))
            select $"{path} is {ParameterPath.Get(now, path) ?? "absent"}, not {ParameterPath.Get(before, path) ?? "absent"}"
        ).ToList();
        return changes.Count == 0
            ? null
            : $"{sweep.Id} trains from step 0, because it differs from {old.Id}: {string.Join("; ", changes)}\n"
                + ResultReuse.SuggestStart(old.Status.Best);

        static TrialSpec Select(TrialSpec trial) => new(ResultReuse.SelectTraining(trial)) { Dataset = trial.Dataset };
    }
}
