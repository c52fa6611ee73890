using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench step</c>: measures how much a cluster slows down training steps. Each round trains a trial twice: on a cluster with one worker, and
/// without a cluster. Both must give the same weights. With <c>--beside</c>, each round also trains trials of other sweep files, without a cluster.
/// </summary>
internal static class StepBench
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var steps = arguments.GetValue(BenchOptions.Steps);
        var repeats = arguments.GetValue(BenchOptions.Repeats);
        var report = new BenchReport("step");
        await using var comparison = await Comparison.StartAsync(
            arguments,
            workers: [1],
            processes: 1,
            terminal,
            cancel
        );
        if (comparison is null)
        {
            return ExitCode.Usage;
        }

        var spec = comparison.Specs[1];
        List<double> whole = [],
            within = [],
            alone = [],
            ratios = [],
            allocated = [];
        var others = comparison.Others.Keys.ToDictionary(
            file => file,
            _ => (Seconds: new List<double>(), Ratios: new List<double>(), Computed: new List<double>())
        );
        for (var round = 0; round < repeats; round++)
        {
            var orchestrated = await comparison.Cluster.RoundAsync(spec, cancel);
            var plain = (await comparison.Bare.TrainAsync(1, spec.Trial.ReportEvery, steps, cancel))[0];
            if (plain.WeightsSha256 != orchestrated.WeightsSha256)
            {
                throw new CommandException(
                    ExitCode.Failed,
                    $"after {spec.Trial.Steps} steps the weights differ: {orchestrated.WeightsSha256} on the cluster, {plain.WeightsSha256} without it"
                );
            }

            whole.AddRange(orchestrated.Seconds);
            within.AddRange(orchestrated.WithinSteps);
            alone.AddRange(plain.Seconds);
            allocated.Add(plain.AllocatedBytesPerStep);
            ratios.Add(orchestrated.Seconds.Average() / plain.Seconds.Average());
            foreach (var (file, loop) in comparison.Others)
            {
                var other = (await loop.TrainAsync(1, spec.Trial.ReportEvery, steps, cancel))[0];
                others[file].Seconds.AddRange(other.Seconds);
                others[file].Ratios.Add(other.Seconds.Average() / plain.Seconds.Average());
                others[file].Computed.Add(other.ProcessorSeconds / plain.ProcessorSeconds);
            }

            terminal.WriteInfo(
                $"round {round + 1} of {repeats}: {orchestrated.Seconds.Average():0.0000} s per step on the cluster, {plain.Seconds.Average():0.0000} s without it"
            );
        }

        report.Write(
            terminal,
            new JsonObject
            {
                ["steps_of_round"] = steps,
                ["step_seconds"] = Spread.Json(whole),
                ["within_steps_seconds"] = Spread.Json(within),
                ["references"] = new JsonObject
                {
                    ["bare_loop"] = new JsonObject
                    {
                        ["step_seconds"] = Spread.Json(alone),
                        ["allocated_bytes_per_step"] = Spread.Json(allocated),
                    },
                },
                ["step_to_bare"] = Spread.Json(ratios),
                ["beside"] = new JsonObject([
                    .. others.Select(other =>
                        KeyValuePair.Create(
                            other.Key,
                            (JsonNode?)
                                new JsonObject
                                {
                                    ["step_seconds"] = Spread.Json(other.Value.Seconds),
                                    ["to_bare_loop"] = Spread.Json(other.Value.Ratios),
                                    ["processor_time_to_bare_loop"] = Spread.Json(other.Value.Computed),
                                }
                        )
                    ),
                ]),
                ["same_weights"] = true,
            }
        );
        return ExitCode.Ok;
    }
}
