using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Protocol.V1;

namespace DivCo.Cli.Commands;

/// <summary>The best of the checkpoints that a trial has kept, by the metric of its sweep.</summary>
internal static class BestCheckpoint
{
    /// <summary>Tells the user about a checkpoint that is better than the last one, if there is one.</summary>
    public static void Mention(string trial, IReadOnlyList<Checkpoint> kept, Metric? metric, Action<string> write)
    {
        if (
            CheckpointAddress.FindBest(kept, metric) is { } best
            && best.Name != kept[^1].Name
            && kept[^1].Metrics.TryGetValue(metric!.Name, out var last)
        )
        {
            write(
                $"{trial} was better at step {best.Step} ({metric.Name} {Terminal.FormatNumber(best.Metrics[metric.Name])}) than at its last "
                    + $"checkpoint ({Terminal.FormatNumber(last)}); to use that step, name {trial}@best"
            );
        }
    }
}
