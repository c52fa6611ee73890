using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Protocol;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>The best of the checkpoints that a trial has kept, by the metric of its sweep.</summary>
internal static class BestCheckpoint
{
    /// <summary>Returns the checkpoint that an address means. If that's a trial's last one, mentions a better one.</summary>
    public static async Task<Checkpoint> ChooseAsync(ClusterApi cluster, CheckpointAddress address, Terminal terminal)
    {
        var sweep = await cluster.GetSweep(address.Sweep);
        var trial = address.ChooseTrial(sweep).ToString();
        var all = await cluster.ListCheckpoints(trial);
        var chosen = address.Choose(trial, all, sweep.Spec.Metric);
        terminal.WriteRemark($"using step {chosen.Step} of {trial}");
        MentionTies(address, sweep, all, chosen, terminal.WriteRemark);
        if (address.Step is null)
        {
            Mention(trial, all, sweep.Spec.Metric, terminal.WriteRemark);
        }

        return chosen;
    }

    /// <summary>Tells the user about a checkpoint that is better than the last one by more than noise, if there is one.</summary>
    public static void Mention(string trial, IReadOnlyList<Checkpoint> kept, Metric? metric, Action<string> write)
    {
        if (
            CheckpointAddress.FindBest(kept, metric) is { } best
            && best.Name != kept[^1].Name
            && kept[^1].Metrics.TryGetValue(metric!.Name, out var last)
            && !AreTied(best, kept[^1], metric)
        )
        {
            write(
                $"{trial} was better at step {best.Step} ({metric.Name} {Terminal.FormatNumber(best.Metrics[metric.Name])}) than at its last "
                    + $"checkpoint ({Terminal.FormatNumber(last)}); to use that step, name {trial}@best"
            );
        }
    }

    /// <summary>Tells the user if the best trial or the best checkpoint that an address chose is only one of several equally good ones.</summary>
    public static void MentionTies(
        CheckpointAddress address,
        Sweep sweep,
        IReadOnlyList<Checkpoint> kept,
        Checkpoint chosen,
        Action<string> write
    )
    {
        var metric = sweep.Spec.Metric;
        if (address.Trial is null)
        {
            Write("trial", sweep.Status.Tied);
        }

        if (address.Step == "best")
        {
            Write(
                "step",
                [
                    .. kept.Where(other => other.Name != chosen.Name && AreTied(chosen, other, metric))
                        .Select(other => other.Step),
                ]
            );
        }

        void Write(string what, IReadOnlyList<int> others)
        {
            if (others.Count > 0)
            {
                write(
                    $"it was a tie: the {metric.Name} of {what} {Violation.Shorten(string.Join(", ", others))} differs only by noise"
                );
            }
        }
    }

    private static bool AreTied(Checkpoint one, Checkpoint other, Metric metric) =>
        Estimate.Read(one.Metrics, metric.Name).IsTiedWith(Estimate.Read(other.Metrics, metric.Name));
}
