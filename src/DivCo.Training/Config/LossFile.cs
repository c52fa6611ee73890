using DivCo.Protocol.V1;
using DivCo.Training.Rules;

namespace DivCo.Training.Config;

/// <summary>A loss or a metric that the user exported from PyTorch.</summary>
/// <param name="Field">The field that names the file, for messages.</param>
/// <param name="Weight">Factor of a loss. A loss with weight 0 is still computed and reported.</param>
public sealed record LossFile(string Name, string Field, string Path, double Weight = 1)
{
    [Setting(
        "losses.NAME.file",
        "File of your own loss, written by divco.losses.save_loss: absolute, or relative to the sweep file. It's reported as loss_NAME; see docs/losses.md."
    )]
    [Setting(
        "losses.NAME.weight",
        "Weight of your own loss.",
        Type = typeof(double),
        Min = 0,
        Max = 1_000_000,
        WhenAbsent = 1.0,
        MayChange = true
    )]
    internal static IReadOnlyList<LossFile> ParseLosses(TrialSpec trial, Func<string, string> networkFile) =>
        [
            .. from loss in trial.Losses.OrderBy(loss => loss.Key, StringComparer.Ordinal)
            where loss.Value.HasFile
            let weight = loss.Value.HasWeight ? loss.Value.Weight : 1
            select new LossFile(loss.Key, $"trial.losses.{loss.Key}.file", networkFile(loss.Value.File), weight),
        ];

    [Setting(
        "metrics.NAME.file",
        "File of your own metric, written by divco.losses.save_loss: absolute, or relative to the sweep file. It's computed at checkpoints, and reported as NAME."
    )]
    internal static IReadOnlyList<LossFile> ParseMetrics(TrialSpec trial, Func<string, string> networkFile) =>
        [
            .. from metric in trial.Metrics
            where metric.Value.HasFile
            select new LossFile(metric.Key, $"trial.metrics.{metric.Key}.file", networkFile(metric.Value.File)),
        ];
}
