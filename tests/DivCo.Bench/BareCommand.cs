using System.CommandLine;
using System.Diagnostics;
using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Formats;

namespace DivCo.Bench;

/// <summary>Measurements of a training without a cluster. <see cref="BareCommand"/> prints them as a line of JSON.</summary>
/// <param name="ProcessorSeconds">
/// Processor time per step, in seconds. Unlike the duration of a step, it hardly depends on what else runs on the machine.
/// </param>
internal sealed record BareRound(
    IReadOnlyList<double> Seconds,
    double ProcessorSeconds,
    double AllocatedBytesPerStep,
    string WeightsSha256
);

/// <summary>
/// <c>divco-bench bare</c>: trains the first trial of a sweep without a cluster. It reads lines with two numbers from standard input. For "20 100",
/// it starts the trial from the beginning, trains 20 steps to warm up, and measures the next 100. Then it prints a line of JSON with the measurements
/// and the SHA-256 of the weights.
/// </summary>
internal static class BareCommand
{
    public const string Name = "bare";

    public static readonly Argument<string> File = new("spec")
    {
        Description = "Complete spec of a sweep in protobuf's JSON format",
    };

    public static readonly Option<string> Device = new("--device")
    {
        DefaultValueFactory = _ => "cpu:1",
        Description = "One device, such as cuda:0",
    };

    /// <summary>Starts independent processes that all train the same trial. Each process gets its own device, if there are enough.</summary>
    /// <param name="spec">File with the complete spec in protobuf's JSON format.</param>
    public static async Task<BenchProcesses> StartAsync(
        string spec,
        DeviceChoice machine,
        int count,
        CancellationToken cancel
    ) =>
        (
            await BenchProcesses.StartAsync(
                count,
                i => BenchProcess.StartSelf("the bare loop", Name, spec, Device.Name, $"{machine.Take(1, i)}"),
                cancel
            )
        ).Processes;

    /// <summary>
    /// Lets the first <paramref name="count"/> processes train the trial from the beginning, all at the same time. Each process first trains
    /// <paramref name="warm"/> steps to warm up, then measures the next <paramref name="steps"/> steps.
    /// </summary>
    public static async Task<BareRound[]> TrainAsync(
        this BenchProcesses processes,
        int count,
        int warm,
        int steps,
        CancellationToken cancel
    ) =>
        [
            .. (await processes.RoundAsync($"{warm} {steps}", cancel, count)).Select(answer => new BareRound(
                [.. answer.GetProperty("seconds").EnumerateArray().Select(one => one.GetDouble())],
                answer.GetProperty("processor_seconds").GetDouble() / steps,
                answer.GetProperty("allocated").GetDouble() / steps,
                answer.GetProperty("weights_sha256").GetString()!
            )),
        ];

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trial = BenchTrial.Open(arguments.GetValue(File)!);
        var device = BenchTrial.PlaceOn(DeviceChoice.Parse(arguments.GetValue(Device))!);
        terminal.Out.WriteLine("{}");
        while (Console.In.ReadLine()?.Split(' ') is [var warm, var steps])
        {
            using var training = new BareTraining(trial.Config, trial.Dataset, device);
            for (var step = 0; step < int.Parse(warm); step++)
            {
                training.Train();
            }

            var seconds = new double[int.Parse(steps)];
            var allocated = GC.GetTotalAllocatedBytes(precise: true);
            var computed = Environment.CpuUsage.TotalTime;
            for (var step = 0; step < seconds.Length; step++)
            {
                cancel.ThrowIfCancellationRequested();
                var began = Stopwatch.GetTimestamp();
                training.Train();
                seconds[step] = Stopwatch.GetElapsedTime(began).TotalSeconds;
            }

            allocated = GC.GetTotalAllocatedBytes(precise: true) - allocated;
            computed = Environment.CpuUsage.TotalTime - computed;
            using var weights = new MemoryStream();
            training.WriteWeights(weights);
            terminal.Out.WriteLine(
                JsonSerializer.Serialize(
                    new
                    {
                        seconds,
                        processor_seconds = computed.TotalSeconds,
                        allocated,
                        weights_sha256 = Convert.ToHexStringLower(
                            SHA256.HashData(weights.GetBuffer().AsSpan(0, (int)weights.Length))
                        ),
                    }
                )
            );
        }

        return Task.FromResult(ExitCode.Ok);
    }
}
