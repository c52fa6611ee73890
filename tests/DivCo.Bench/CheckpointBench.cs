using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Cli.Verification;
using DivCo.Cluster.Trials;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench checkpoint</c>: measures how long checkpoints block the training of a sweep's first trial. For comparison, it also copies the same
/// number of bytes in memory, and writes them to disk.
/// </summary>
internal static class CheckpointBench
{
    private const int StepsBetween = 5,
        CheckpointsOfRun = 4;
    private static readonly Uri _here = new("http://127.0.0.1:1/");

    public static Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var spec = BenchSpec.Read(arguments, terminal);
        var report = new BenchReport("checkpoint");
        var trial = BenchTrial.Create(spec);
        var device = BenchTrial.PlaceOn(arguments.GetValue(VerifyArguments.Devices) ?? DeviceChoice.All);
        using var folder = new BenchFolder();
        List<double> waits = [],
            durable = [],
            copies = [],
            share = [];
        var bytes = 0L;
        for (var round = -1; round < arguments.GetValue(BenchOptions.Repeats); round++)
        {
            var (wait, run, written) = Train(trial, device, Path.Combine(folder.Path, $"{round}"), cancel);
            bytes = written.Manifest.Files.Values.Sum(file => file.Bytes);
            var write = Write(Path.Combine(folder.Path, "plain"), bytes);
            var copy = Copy(bytes);
            if (round >= 0)
            {
                waits.Add(wait / CheckpointsOfRun);
                share.Add(wait / run);
                durable.Add(write);
                copies.Add(copy);
            }
        }

        report.Write(
            terminal,
            new JsonObject
            {
                ["bytes"] = bytes,
                ["steps_between"] = StepsBetween,
                ["wait_seconds"] = Spread.Json(waits),
                ["wait_share_of_run"] = Spread.Json(share),
                ["references"] = new JsonObject
                {
                    ["durable_write"] = Bandwidth.Plain(durable, bytes),
                    ["copy"] = Bandwidth.Plain(copies, bytes),
                },
            }
        );
        return Task.FromResult(ExitCode.Ok);
    }

    /// <summary>
    /// Runs the real training loop, which saves checkpoints. The wait for the last checkpoint doesn't count, because no step follows it.
    /// </summary>
    private static (double Wait, double Run, WrittenCheckpoint Written) Train(
        BenchTrial trial,
        ComputeDevice device,
        string folder,
        CancellationToken cancel
    )
    {
        var config = trial.Config with { Steps = StepsBetween * CheckpointsOfRun, CheckpointEvery = StepsBetween };
        using var replica = new BuiltInReplica(config, trial.Dataset, device);
        using var communicator = new ExchangeHub().Join(
            new Quorum("bench/0", 1, ["bench/cpu0"], [_here]),
            0,
            ExchangeTimeouts.Default,
            cancel
        );
        WrittenCheckpoint? written = null;
        var began = Stopwatch.GetTimestamp();
        var outcome = TrainingLoop.Run(
            new TrainingRun
            {
                Replica = replica,
                ActivationMemory = ActivationMemory.AllShards,
                Communicator = communicator,
                Checkpoints = new CheckpointFolder(folder),
                SamplesFolder = Path.Combine(folder, "samples"),
                TrialHash = TrialHash.Of(trial.Spec),
                Trial = TrialFile.Write(trial.Spec),
                Report = _ => { },
                CheckpointWritten = checkpoint => written = checkpoint,
                StopRequested = () => false,
            },
            cancel
        );
        return (
            (outcome.CheckpointWait - outcome.CheckpointFlush).TotalSeconds,
            (Stopwatch.GetElapsedTime(began) - outcome.CheckpointFlush).TotalSeconds,
            written!
        );
    }

    private static double Write(string path, long bytes)
    {
        var content = new byte[bytes];
        var began = Stopwatch.GetTimestamp();
        using (var file = new FileStream(path, FileMode.Create))
        {
            file.Write(content);
            file.Flush(flushToDisk: true);
        }

        return Stopwatch.GetElapsedTime(began).TotalSeconds;
    }

    private static double Copy(long bytes)
    {
        var source = new byte[bytes];
        var copy = new byte[bytes];
        source.CopyTo(copy, 0);
        var began = Stopwatch.GetTimestamp();
        source.CopyTo(copy, 0);
        return Stopwatch.GetElapsedTime(began).TotalSeconds;
    }
}
