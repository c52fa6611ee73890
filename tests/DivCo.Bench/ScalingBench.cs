using System.CommandLine;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench scaling</c>: measures how much faster a trial trains on more workers. The reference is the same number of independent processes,
/// which train at the same time but exchange nothing. These processes compete for caches and memory just like the workers, so their speed is the best
/// that the workers can reach.
/// </summary>
internal static class ScalingBench
{
    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var steps = arguments.GetValue(BenchOptions.Steps);
        var repeats = arguments.GetValue(BenchOptions.Repeats);
        var processes = arguments.GetValue(BenchOptions.Processes);
        int[] counts = arguments.GetValue(BenchOptions.Workers) is { Length: > 0 } asked ? asked : [1, 2];
        var report = new BenchReport("scaling");
        await using var comparison = await Comparison.StartAsync(arguments, counts, processes, terminal, cancel);
        if (comparison is null)
        {
            return ExitCode.Usage;
        }

        var specs = comparison.Specs;
        var warm = specs[counts[0]].Trial.ReportEvery;
        var measured = counts.ToDictionary(
            count => count,
            _ => (Cluster: new List<double>(), Unrelated: new List<double>())
        );
        var weights = new HashSet<string>();
        for (var round = 0; round < repeats; round++)
        {
            foreach (var count in counts)
            {
                var trained = await comparison.Cluster.RoundAsync(specs[count], cancel);
                weights.Add(trained.WeightsSha256);
                measured[count].Cluster.Add(trained.Seconds.Average());
                measured[count]
                    .Unrelated.Add(
                        (await comparison.Bare.TrainAsync(count, warm, steps, cancel)).Average(alone =>
                            alone.Seconds.Average()
                        )
                    );
                terminal.WriteInfo(
                    $"round {round + 1} of {repeats}: {count} workers take {measured[count].Cluster[^1]:0.0000} s per step, {count} independent processes take {measured[count].Unrelated[^1]:0.0000} s"
                );
            }
        }

        if (weights.Count > 1)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"after {specs[counts[0]].Trial.Steps} steps the weights differ: {string.Join(", ", weights)}"
            );
        }

        var first = measured[counts[0]];
        report.Write(
            terminal,
            new JsonObject
            {
                ["steps_of_round"] = steps,
                ["processes"] = processes,
                ["workers"] = new JsonArray([
                    .. counts.Select(count => new JsonObject
                    {
                        ["workers"] = count,
                        ["step_seconds"] = Spread.Json(measured[count].Cluster),
                        ["speedup"] = Spread.Json(
                            first.Cluster.Zip(measured[count].Cluster, (one, many) => counts[0] * one / many)
                        ),
                        ["unrelated_step_seconds"] = Spread.Json(measured[count].Unrelated),
                        ["unrelated_speedup"] = Spread.Json(
                            first.Unrelated.Zip(measured[count].Unrelated, (one, many) => count * one / many)
                        ),
                    }),
                ]),
                ["same_weights"] = true,
            }
        );
        return ExitCode.Ok;
    }
}
