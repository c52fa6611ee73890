using System.CommandLine;
using System.Runtime.InteropServices;
using System.Text;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.Output;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Tasks.Gan;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench gpu-step</c>: measures what the default step of a task costs the host. The reference is the same step in eager PyTorch.
/// Both run on a null GPU, in turns. Its kernels take no time, so the speed is the most that this host could feed to any GPU.
/// </summary>
internal static class GpuStepBench
{
    public const string ChildName = "gpu-trial";

    /// <summary>Number of steps after which reports and contrastive terms repeat.</summary>
    private const int Period = 40;

    /// <summary>The networks' width. It doesn't change the number of launches, and wider networks only take longer to create.</summary>
    private const int Width = 16;

    public static readonly Argument<string> TaskName = new Argument<string>("task")
    {
        Description = "class_conditional, paired or unpaired",
    }.AcceptOnlyFromAmong("class_conditional", "paired", "unpaired");

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var report = new BenchReport("gpu-step");
        var task = arguments.GetValue(TaskName)!;
        var python = NullGpus.Python
            ?? throw new CommandException(
                ExitCode.Usage,
                "set DIVCO_TEST_CUDA_PYTHON to a Python with PyTorch 2.10 for CUDA 12.9"
            );
        using var folder = new BenchFolder();
        var variables = NullGpus.Missing is { } missing
            ? throw new CommandException(ExitCode.Usage, missing)
            : NullGpus.Variables(count: 1, folder.Path);
        variables["NULLGPU_VALUES"] = "start";
        using var trial = BenchProcess.Start("the trial", Environment.ProcessPath!, [ChildName, task], variables);
        var peer = (await trial.ReceiveAsync(cancel)).Deserialize<PeerTrial>(PeerTrial.Json)!;
        variables["NULLGPU_VALUES"] = "none";
        using var pytorch = peer.Start(python, "cuda", "contiguous_format", variables);
        await pytorch.ReceiveAsync(cancel);

        // The first two rounds warm up: .NET compiles, and libtorch allocates its memory.
        var steps = (arguments.GetValue(BenchOptions.Steps) + Period - 1) / Period * Period;
        var measured = new Dictionary<BenchProcess, List<NullGpuCounters>> { [trial] = [], [pytorch] = [] };
        for (var round = -2; round < arguments.GetValue(BenchOptions.Repeats); round++)
        {
            foreach (var (process, rounds) in measured)
            {
                await process.SendAsync($"{steps}", cancel);
                var before = await CountersOf(process);
                var after = await CountersOf(process);
                rounds.AddRange(round < 0 ? [] : [after - before]);
            }
        }

        var batch = peer.Batch;
        report.Write(
            terminal,
            new JsonObject
            {
                ["task"] = task,
                ["batch_size"] = batch,
                ["divco"] = Figures(trial),
                ["references"] = new JsonObject { ["eager_pytorch"] = Figures(pytorch) },
            }
        );
        return ExitCode.Ok;

        async Task<NullGpuCounters> CountersOf(BenchProcess process) =>
            NullGpuLog.Parse<NullGpuCounters>((await process.ReceiveAsync(cancel)).GetRawText());

        JsonObject Figures(BenchProcess process)
        {
            var rounds = measured[process];
            return new JsonObject
            {
                ["launches"] = Spread.Rounded(rounds.Average(round => round.Launches) / steps),
                ["waits"] = Spread.Rounded(rounds.Average(round => round.Waits) / steps),
                ["host_seconds"] = Spread.Json(rounds.Select(round => round.HostSeconds / steps)),
                ["host_seconds_to_pytorch"] = Spread.Json(
                    rounds.Zip(measured[pytorch], (ours, theirs) => ours.HostSeconds / theirs.HostSeconds)
                ),
                ["processor_seconds"] = Spread.Json(rounds.Select(round => round.ProcessSeconds / steps)),
                ["samples_per_s"] = Spread.Json(rounds.Select(round => batch * steps / round.WallSeconds)),
            };
        }
    }

    /// <summary>
    /// Prints its <see cref="PeerTrial"/>, and runs the real training loop. Each line of input is a number of steps, and the answer is the GPU's counters before and after these steps.
    /// </summary>
    public static Task<ExitCode> TrainAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var folder = Environment.GetEnvironmentVariable("NULLGPU_LOG")!;
        var trial = CreateTrial(arguments.GetValue(TaskName)!);
        var config = trial.Config with { Steps = 1_000_000, CheckpointEvery = int.MaxValue };
        using var replica = new BuiltInReplica(
            config,
            trial.Dataset,
            BenchTrial.PlaceOn(DeviceChoice.Parse("cuda:0")!)
        );
        var quorum = new Quorum("bench/0", 1, ["bench/gpu"], [new Uri("http://127.0.0.1:1/")]);
        using var communicator = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, cancel);
        terminal.Out.WriteLine(PeerTrial.Of(replica.EnsureState().Task).ToJson());
        var goal = 0;
        BeginRound();
        TrainingLoop.Run(
            new TrainingRun
            {
                Replica = replica,
                ActivationMemory = ActivationMemory.AllShards,
                Communicator = communicator,
                Checkpoints = new CheckpointFolder(folder),
                SamplesFolder = folder,
                TrialHash = TrialHash.Of(trial.Spec),
                Report = report =>
                {
                    if (report.Step >= goal)
                    {
                        PrintCounters();
                        BeginRound();
                    }
                },
                CheckpointWritten = _ => { },
                StopRequested = () => false,
            },
            cancel
        );
        return Task.FromResult(ExitCode.Ok);

        void BeginRound()
        {
            goal += int.Parse(Console.In.ReadLine() ?? throw new OperationCanceledException());
            PrintCounters();
        }

        void PrintCounters()
        {
            var json = new byte[1024];
            WriteCounters(0, json, (nuint)json.Length);
            terminal.Out.WriteLine(Encoding.UTF8.GetString(json).TrimEnd('\0'));
        }
    }

    private static BenchTrial CreateTrial(string task)
    {
        var trial = new TrialSpec
        {
            Task = task,
            Model = new() { Width = Width },
        };
        return BenchTrial.Create(new SweepSpec { Name = "gpu-step", Trial = trial });
    }

    [DllImport("libnullgpu.so", EntryPoint = "nullgpu_counters")]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static extern void WriteCounters(int gpu, [Out] byte[] json, nuint capacity);
}
