using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Formats;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench own-networks</c>: trains a user's modules in turns on a cluster with one worker, and in a <see cref="PlainLoop"/>. Both have one
/// thread.
/// </summary>
internal static class OwnNetworkBench
{
    private static readonly (string File, int Width, int Batch, int Steps)[] _rows =
    [
        ("own-dcgan.yaml", 4, 2, 200),
        ("own-unet.yaml", 4, 2, 200),
        ("own-dcgan.yaml", 32, 16, 20),
        ("own-unet.yaml", 32, 16, 20),
    ];

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        Environment.SetEnvironmentVariable(NetworkFolder.Variable, AppContext.BaseDirectory);
        var report = new BenchReport("own-networks");
        using var folder = new BenchFolder();
        var device = DeviceChoice.Parse("cpu:1")!;
        await using var cluster = await BenchCluster.StartAsync(folder.Path, device, 1, 1, terminal, cancel);
        var rows = new JsonArray();
        foreach (var (file, width, batch, steps) in _rows)
        {
            var given = BenchSpec.Read(Path.Combine(AppContext.BaseDirectory, file), terminal);
            given.Trial.Arguments["width"] = Value.ForNumber(width);
            given.Trial.BatchSize = batch;
            var spec = BenchSpec.Create(given, workers: 1, steps);
            List<(double Cluster, double Plain)> rounds = [];

            // The first round compiles the code.
            for (var round = 0; round <= arguments.GetValue(BenchOptions.Repeats); round++)
            {
                var trained = await cluster.RoundAsync(spec, cancel);
                rounds.Add((trained.Seconds.Average(), TimePlainLoop(spec, width, steps)));
            }

            rounds.RemoveAt(0);
            rows.Add(
                new JsonObject
                {
                    ["networks"] = spec.Name,
                    ["width"] = width,
                    ["batch_size"] = batch,
                    ["step_seconds"] = Spread.Json(rounds.Select(one => one.Cluster)),
                    ["plain_step_seconds"] = Spread.Json(rounds.Select(one => one.Plain)),
                    ["step_to_plain"] = Spread.Json(rounds.Select(one => one.Cluster / one.Plain)),
                }
            );
        }

        report.Write(terminal, new JsonObject { ["rows"] = rows });
        return ExitCode.Ok;
    }

    /// <summary>Returns the seconds of a step. As on the cluster, the steps until the first report don't count.</summary>
    private static double TimePlainLoop(SweepSpec spec, int width, int steps)
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        using var loop = new PlainLoop(BenchTrial.Create(spec).Config, width);
        Train(spec.Trial.ReportEvery);
        var began = Stopwatch.GetTimestamp();
        Train(steps);
        return Stopwatch.GetElapsedTime(began).TotalSeconds / steps;

        void Train(int count)
        {
            for (var step = 0; step < count; step++)
            {
                loop.Train();
            }
        }
    }
}
