using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Sweeps;
using DivCo.Sweeps.Settings;
using Grpc.Core;

namespace DivCo.Cli.Commands;

/// <summary>The best of the checkpoints that a trial has kept, by the metric of its sweep.</summary>
internal static class BestCheckpoint
{
    /// <summary>Returns the checkpoint that an address means. Mentions equally good ones, and a better one than a trial's last.</summary>
    public static async Task<Checkpoint> ChooseAsync(ClusterApi cluster, CheckpointAddress address, Terminal terminal)
    {
        var sweep = await cluster.GetSweepAsync(address.Sweep);
        var trial = address.ChooseTrial(sweep).ToString();
        var all = await cluster.ListCheckpointsAsync(trial);
        var chosen = address.Choose(trial, all, sweep.Spec.Goal.FirstOrDefault());
        CallerWeights.Require(all[^1]);
        var isEarlier = address.Step is null && chosen.Step < all[^1].Step;
        var reason =
            $", which has the best {sweep.Spec.Goal.FirstOrDefault()?.Name} that counts for its rank; for the last one, name {trial}@last (in Python: at_step=\"last\")";
        terminal.WriteNotice($"using step {chosen.Step} of {trial}{(isEarlier ? reason : "")}");
        if (address.Trial is null && sweep.Status is { SeedTest.HasLead: false, Verdict: not "" })
        {
            terminal.WriteNotice(sweep.Status.Verdict);
        }

        if (address.Step == CheckpointAddress.Best && sweep.Spec.Goal is [var metric, ..])
        {
            if (chosen.HasEarlierMetrics)
            {
                terminal.WriteNotice(
                    $"its {metric.Name} comes from earlier code or data, because no checkpoint has got one since they changed"
                );
            }

            var tied = all.Where(other =>
                    other.Name != chosen.Name && other.HasEarlierMetrics == chosen.HasEarlierMetrics
                )
                .Where(other => AreTied(chosen, other, metric, TrainingWay.Of(sweep.Spec)))
                .ToList();
            if (tied.Count > 0)
            {
                var steps = Violation.Shorten(string.Join(", ", tied.Select(other => other.Step)));
                terminal.WriteNotice($"it was a tie: the {metric.Name} of step {steps} differs only by noise");
            }
        }

        if (address.Step is null)
        {
            var status = sweep.Status.Trials.FirstOrDefault(one => one.Id == trial) ?? new() { Id = trial };
            Mention(status, all, sweep.Spec, terminal.WriteNotice);
        }

        if (sweep.Status.State != State.Succeeded && FindNewer(sweep, await cluster.ListSweepsAsync()) is { } newer)
        {
            terminal.WriteNotice(
                $"{sweep.Id} hasn't finished, and there is a newer sweep of {sweep.Spec.Name}: {newer}"
            );
        }

        return chosen;
    }

    /// <summary>Tells the user which checkpoint the <c>start_from</c> of a new sweep means. A sweep that exists keeps its source.</summary>
    public static async Task MentionStartAsync(ClusterApi cluster, string id, SweepSpec spec, Terminal terminal)
    {
        try
        {
            var address = CheckpointAddress.ParseStart(spec.Trial?.StartFrom ?? "");
            if (address is not null && (await cluster.ListSweepsAsync()).All(sweep => sweep.Id != id))
            {
                await ChooseAsync(cluster, address, terminal);
            }
        }
        catch (RpcException)
        {
            // The server looks for the checkpoint too, and reports the error with its field.
        }
    }

    /// <summary>
    /// Tells the user about a checkpoint that is better than the last one by more than noise, if the trial counts with its end.
    /// A loss can't show that, because each checkpoint has the loss of other batches.
    /// </summary>
    public static void Mention(Trial trial, IReadOnlyList<Checkpoint> kept, SweepSpec? spec, Action<string> write)
    {
        var metric = spec?.Goal.FirstOrDefault();
        var way = TrainingWay.Of(spec);
        if (
            !kept.Any(one => one.IsBest)
            && CheckpointAddress.FindBest(kept, metric) is { HasEarlierMetrics: false } best
            && best.Name != kept[^1].Name
            && !way.IsOfBatch(metric!.Name, trial)
            && metric.Name != MetricNames.RecentLoss
            && kept[^1].Metrics.ContainsKey(metric.Name)
            && !AreTied(best, kept[^1], metric, way)
        )
        {
            var last = Estimate.Read(kept[^1].Metrics, metric.Name).Value;
            write(
                $"{trial.Id} was better at step {best.Step} ({metric.Name} {Terminal.FormatNumber(best.Metrics[metric.Name])}) than at its last "
                    + $"checkpoint ({Terminal.FormatNumber(last)}); to use that step, name {trial.Id}@best (in Python: at_step=\"best\")"
            );
        }
    }

    /// <summary>Returns the id of the last sweep with the same name. Null if none came after this one.</summary>
    public static string? FindNewer(Sweep sweep, IEnumerable<Sweep> sweeps) =>
        sweeps
            .Where(other => other.Spec?.Name == sweep.Spec.Name)
            .Where(other => other.Status.SubmittedAt?.ToDateTime() > sweep.Status.SubmittedAt?.ToDateTime())
            .MaxBy(other => other.Status.SubmittedAt)
            ?.Id;

    private static bool AreTied(Checkpoint one, Checkpoint other, Metric metric, TrainingWay way)
    {
        return Read(one).IsTiedWith(Read(other));

        Estimate Read(Checkpoint checkpoint)
        {
            var estimate = Estimate.Read(checkpoint.Metrics, metric.Name);
            return way.Defines(metric.Name) ? estimate : estimate with { Error = 0 };
        }
    }
}
