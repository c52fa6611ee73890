using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Training;
using DivCo.Platform;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Bench;

/// <summary>The clocks and the peak memory of a process.</summary>
internal sealed record Clocks(double Seconds, double ProcessorSeconds, long PeakBytes);

/// <summary>
/// The process in which <c>divco-bench speed</c> trains a row, as a worker does, but without a server. It first prints its <see cref="PeerTrial"/>.
/// Each line of input is a number of steps, and the answer is its <see cref="Clocks"/> before and after these steps.
/// </summary>
internal static class SpeedTrial
{
    public const string Name = "speed-trial";

    public static readonly Argument<string> Row = new("row");
    public static readonly Argument<string> Folder = new("folder");

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        CpuInstructions.Select(hardwareClass: null); // as in a new divco run
        var row = SpeedRow.All.Single(row => row.Name == arguments.GetValue(Row));
        var trial = await row.OpenAsync(arguments.GetValue(Folder)!, cancel);
        using var replica = new BuiltInReplica(
            trial.Config with
            {
                Steps = 1_000_000,
            },
            trial.Dataset,
            ComputeDevice.Cpu
        );
        var quorum = new Quorum("bench/0", 1, ["bench/cpu"], [new Uri("http://127.0.0.1:1/")]);
        using var communicator = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, cancel);
        using var steps = new StepRunner(replica.EnsureState(), communicator, ActivationMemory.AllShards);
        terminal.Out.WriteLine(PeerTrial.Of(replica.EnsureState().Task).ToJson());
        while (Console.In.ReadLine() is { } line)
        {
            PrintClocks(terminal);
            for (var left = int.Parse(line); left > 0; left--)
            {
                steps.Run(() => false, cancel);
                if (replica.Step % trial.Config.ReportEvery == 0)
                {
                    _ = replica.ReadHistory();
                }
            }

            PrintClocks(terminal);
        }

        return ExitCode.Ok;
    }

    private static void PrintClocks(Terminal terminal)
    {
        using var process = Process.GetCurrentProcess();
        var seconds = Stopwatch.GetElapsedTime(0).TotalSeconds;
        var clocks = new Clocks(seconds, Environment.CpuUsage.TotalTime.TotalSeconds, process.PeakWorkingSet64);
        terminal.Out.WriteLine(JsonSerializer.Serialize(clocks, PeerTrial.Json));
    }
}
