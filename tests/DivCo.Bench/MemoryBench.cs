using System.CommandLine;
using System.Diagnostics;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using DivCo.Engine.Checkpoints;
using DivCo.Engine.Training;
using DivCo.Formats;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;
using SkiaSharp;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench memory</c>: measures plain pix2pix at 256 pixels and width 64, with 58 million weights, on one CPU thread: the peak memory, the time
/// of a step, of a checkpoint and of a resume. DivCo and PyTorch take turns, and each measurement has a new process.
/// </summary>
internal static class MemoryBench
{
    public const string TrialCommand = "memory-trial";

    public static readonly Argument<string> Folder = new("folder");
    public static readonly Option<bool> Resume = new("--resume");
    public static readonly Option<string> Python = new("--python")
    {
        Description = "Python with PyTorch 2.10",
        DefaultValueFactory = _ => "python3",
    };

    /// <summary>Number of steps before the first checkpoint. Two more follow while it's written, and end with a second checkpoint.</summary>
    private const int Steps = 5;

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var report = new BenchReport("memory");
        List<(string Figure, bool IsOurs, double Value)> measured = [];
        for (var round = 0; round < arguments.GetValue(BenchOptions.Repeats); round++)
        {
            using var folder = new BenchFolder();
            WriteTrial(folder.Path);
            foreach (
                var options in (string[][])
                    [
                        [],
                        [Resume.Name],
                    ]
            )
            {
                var script = Path.Combine(AppContext.BaseDirectory, "pix2pix.py");
                await Measure(isOurs: true, Environment.ProcessPath!, [TrialCommand, folder.Path, .. options]);
                await Measure(
                    isOurs: false,
                    arguments.GetValue(Python)!,
                    [script, folder.Path, $"{Steps}", .. options]
                );
            }
        }

        var medians = measured
            .GroupBy(one => (one.Figure, one.IsOurs), one => one.Value)
            .ToDictionary(values => values.Key, values => Spread.Compute(values).Median);
        var figures = new JsonObject();
        foreach (var figure in measured.Select(one => one.Figure).Distinct())
        {
            var ours = medians.GetValueOrDefault((figure, true));
            var theirs = medians[(figure, false)];
            figures[figure] =
                ours == 0
                    ? new JsonObject()
                    : new() { ["ratio"] = Spread.Rounded(ours / theirs), ["divco"] = Spread.Rounded(ours) };
            figures[figure]!["pytorch"] = Spread.Rounded(theirs);
        }

        report.Write(terminal, figures);
        return ExitCode.Ok;

        async Task Measure(bool isOurs, string program, string[] words)
        {
            var started = Now();
            using var process = BenchProcess.Start(isOurs ? "DivCo" : "PyTorch", program, words);
            foreach (var figure in (await process.ReceiveAsync(cancel)).EnumerateObject())
            {
                var value = figure.Value.GetDouble();
                measured.Add(
                    figure.Name == "loaded_at"
                        ? ("resume_seconds", isOurs, value - started)
                        : (figure.Name, isOurs, value)
                );
            }
        }
    }

    /// <summary>Trains or resumes the trial with the real training loop, and prints the same figures as <c>pix2pix.py</c>.</summary>
    public static Task<ExitCode> TrainAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var folder = arguments.GetValue(Folder)!;
        var resumes = arguments.GetValue(Resume);
        var trial = BenchTrial.Create(BenchSpec.Read(Path.Combine(folder, "sweep.yaml"), terminal));
        var checkpoints = new CheckpointFolder(Path.Combine(folder, "checkpoints"));
        var hash = TrialHash.Of(trial.Spec);
        var figures = new JsonObject();
        using var replica = new BuiltInReplica(trial.Config, trial.Dataset, ComputeDevice.Cpu);
        if (resumes)
        {
            replica.Load(checkpoints, CheckpointName.Format(Steps, 1), hash);
            figures["loaded_at"] = Now();
        }

        var quorum = new Quorum("bench/0", resumes ? 2u : 1u, ["bench/cpu0"], [new Uri("http://127.0.0.1:1/")]);
        using var communicator = new ExchangeHub().Join(quorum, 0, ExchangeTimeouts.Default, cancel);
        List<double> ends = [];
        Task<double>? durable = null;
        TrainingLoop.Run(
            new TrainingRun
            {
                Replica = replica,
                ActivationMemory = ActivationMemory.AllShards,
                Communicator = communicator,
                Checkpoints = checkpoints,
                SamplesFolder = Path.Combine(folder, "samples"),
                TrialHash = hash,
                Report = Report,
                CheckpointWritten = _ => { },
                StopRequested = () => false,
            },
            cancel
        );
        figures["durable_seconds"] = durable!.GetAwaiter().GetResult();
        figures["peak_bytes_with_checkpoint"] = PeakBytes();
        terminal.Out.WriteLine(figures.ToJsonString());
        return Task.FromResult(ExitCode.Ok);

        void Report(StepReport report)
        {
            ends.Add(Environment.CpuUsage.TotalTime.TotalSeconds);
            if (resumes)
            {
                figures["peak_bytes_after_resume"] = PeakBytes();
                terminal.Out.WriteLine(figures.ToJsonString());
            }
            else if (report.Step == Steps)
            {
                figures["weights"] = replica.EnsureState().Task.State.Sum(tensors => tensors.Layout.Parameters);
                figures["step_seconds"] = Spread.Compute(ends.Skip(1).Zip(ends, (end, start) => end - start)).Median;
                figures["peak_bytes"] = PeakBytes();
                durable = WaitUntilDurable();
            }
        }

        async Task<double> WaitUntilDurable()
        {
            var start = Stopwatch.GetTimestamp();
            while (!checkpoints.HasReached(Steps, 1))
            {
                await Task.Delay(20, cancel);
            }

            return Stopwatch.GetElapsedTime(start).TotalSeconds;
        }
    }

    private static double Now() => TimeProvider.System.GetUtcNow().ToUnixTimeMilliseconds() / 1e3;

    private static long PeakBytes()
    {
        using var process = Process.GetCurrentProcess();
        return process.PeakWorkingSet64;
    }

    private static void WriteTrial(string folder)
    {
        var images = Directory.CreateDirectory(Path.Combine(folder, "pairs", "train")).FullName;
        for (var i = 0; i < 16; i++)
        {
            using var pair = new SKBitmap(512, 256);
            pair.Erase(SKColors.White);
            pair.Erase(SKColor.FromHsv(20 * i, 80, 80), new SKRectI(8 * i, 64, 512 - (8 * i), 192));
            using var file = File.Create(Path.Combine(images, $"{i}.png"));
            pair.Encode(file, SKEncodedImageFormat.Png, 100);
        }

        File.WriteAllText(
            Path.Combine(folder, "sweep.yaml"),
            $$"""
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: memory}
            spec:
              trial:
                task: paired
                diversity_loss: none
                dataset: {name: image-folder, path: "{{Path.GetDirectoryName(images)}}"}
                model: {architecture: pix2pix, image_size: 256, width: 64}
                steps: {{Steps + 2}}
                report_every: 1
                checkpoint: {every: {{Steps}}}
            """
        );
    }
}
