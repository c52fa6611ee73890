using DivCo.Protocol;
using DivCo.Protocol.V1;
using Spectre.Console;
using Spectre.Console.Rendering;

namespace DivCo.Cli.Output;

/// <summary>State of a cluster at one moment, which <c>divco top</c> shows.</summary>
/// <param name="Sweeps">Unfinished sweeps, with their trials.</param>
/// <param name="Others">Number of unfinished sweeps that aren't in <paramref name="Sweeps"/>, because there are too many.</param>
/// <param name="Warnings">Problems that somebody should fix soon, such as a certificate that expires.</param>
internal sealed record ClusterOverview(
    IReadOnlyList<Sweep> Sweeps,
    int Others,
    IReadOnlyList<Device> Devices,
    IReadOnlyList<string> Warnings
)
{
    /// <param name="width">Width of the terminal in characters.</param>
    public IRenderable Render(int width)
    {
        var trials = Sweeps
            .SelectMany(sweep => sweep.Status.Trials.Select(trial => (Sweep: sweep, Trial: trial)))
            .Where(one => one.Trial.State is State.Queued or State.Running or State.Stopping)
            .ToList();
        var leased = Devices.Count(device => device.TrialId.Length > 0);
        var samples = trials.Sum(one =>
            one.Trial.State == State.Running ? one.Trial.Metric(MetricNames.SamplesPerS) ?? 0 : 0
        );
        Column[] ofTrials =
        [
            new("trial", 0),
            new("state", 1),
            new("step", 2),
            new("left", 3),
            new("samples/s", 4),
            new("loss_g", 6),
            new("starts", 7),
            new("devices", 8, IsText: true),
            new("", 5, IsText: true),
        ];
        return new Rows([
            new Text(
                $"{Display.Count(Sweeps.Count + Others, "sweep")}, {Display.Count(trials.Count, "trial")}, {leased} of {Display.Count(Devices.Count, "device")} leased, {Terminal.FormatNumber(samples)} samples/s"
            ),
            .. Warnings.Select(warning => new Text($"warning: {warning}", new Style(Color.Yellow))),
            .. Table(
                SweepTables.CreateColumns("sweep", "state", "done", "left", "trials"),
                Sweeps
                    .Select(sweep => (sweep, SweepEstimate.Create(sweep)))
                    .Select(one =>
                        (IReadOnlyList<Cell>)
                            [
                                one.sweep.Id,
                                Display.Format(one.sweep.Status.State),
                                $"{one.Item2.Share * 100:0} %",
                                Display.Format(one.Item2.Left),
                                one.sweep.Status.Reason,
                            ]
                    )
            ),
            .. Table(
                ofTrials,
                trials.Select(one =>
                    (IReadOnlyList<Cell>)
                        [
                            one.Trial.Id,
                            SweepTables.StateOf(one.Trial),
                            $"{one.Trial.Step}/{one.Trial.Steps}",
                            Display.Format(Display.EstimateTimeLeft(one.Trial, one.Sweep.Spec)),
                            Terminal.FormatNumber(one.Trial.Metric(MetricNames.SamplesPerS)),
                            Terminal.FormatNumber(one.Trial.Metric(MetricNames.LossG)),
                            $"{one.Trial.Epoch}",
                            string.Join(' ', one.Trial.Devices),
                            SweepTables.IsTraining(one.Trial) ? "" : one.Trial.Reason,
                        ]
                )
            ),
            .. Table(
                SweepTables.CreateColumns("device", "trial", "hardware class"),
                Devices.Select(device =>
                    (IReadOnlyList<Cell>)[device.Id, Display.FormatUse(device), device.HardwareClass]
                )
            ),
        ]);

        IEnumerable<IRenderable> Table(Column[] columns, IEnumerable<IReadOnlyList<Cell>> rows) =>
            rows.Any() ? [FittingTable.Create(columns, [.. rows], width)] : [];
    }
}
