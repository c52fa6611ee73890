using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench sweep</c>: measures how much time the cluster adds to a sweep. The devices only pretend to train, so the duration of each trial is
/// known. Everything else is real, and the time that it takes is the cluster's overhead.
/// </summary>
internal static class SweepBench
{
    private const string Id = "bench",
        Silo = "silo-0";

    /// <summary>
    /// Minimum number of steps in a trial. It's small, because simulated steps also take processor time, which the benchmark can't tell from the
    /// cluster's own.
    /// </summary>
    private const int Steps = 10;

    private static readonly TimeSpan _poll = TimeSpan.FromMilliseconds(100);

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var trials = arguments.GetValue(BenchOptions.Trials);
        var slots = arguments.GetValue(BenchOptions.Slots);
        var reports = arguments.GetValue(BenchOptions.Reports);
        var kills = arguments.GetValue(BenchOptions.Kills);
        var steps = (Steps + reports - 1) / reports * reports; // rounded up to a multiple of the number of reports
        var length = TimeSpan.FromMilliseconds(arguments.GetValue(BenchOptions.TrialMilliseconds));
        var ideal = length * ((trials + slots - 1) / slots);
        var report = new BenchReport("sweep");
        using var temporary = new BenchFolder();
        using var folder = new ResultsFolder(Path.Combine(temporary.Path, "results"), cancel);
        await folder.ReserveSweepAsync(Id, terminal.WriteInfo, cancel);
        var server = new LocalServerOptions(Executable: null, Silo, folder, $"sim:{slots}")
        {
            ExtraArguments = ["--sim-step", $"{length.TotalMilliseconds / steps:0.######}ms"],
        };
        await using var servers = await ServerGroup.StartAsync([server], terminal.WriteInfo, cancel);
        servers.MayBeKilled = true;
        using (var connection = servers.Connect(cancel))
        {
            await connection.Sweeps.SubmitAsync(
                new SubmitRequest { Id = Id, Spec = Spec(trials, slots, steps, steps / reports) },
                connection.Deadline
            );
        }

        var began = Stopwatch.GetTimestamp();
        List<Sample> samples = [new(0, TimeSpan.Zero, Processor(folder))];
        for (var killed = 0; samples[^1].Ended < trials; )
        {
            cancel.ThrowIfCancellationRequested();
            servers.GaveUp.ThrowIfCancellationRequested();
            await Task.Delay(_poll, cancel);
            if (await GetSweepAsync(servers, cancel) is { } sweep)
            {
                // Only kill a server that has just answered. A server that doesn't answer may still be restarting.
                var elapsed = Stopwatch.GetElapsedTime(began);
                if (killed < kills && elapsed > ideal * (killed + 1) / (kills + 1))
                {
                    killed++;
                    using var process = Process.GetProcessById(Pid(folder));
                    process.Kill();
                    terminal.WriteInfo($"killed the server after {elapsed.TotalSeconds:0.0} s");
                }

                var ended = sweep.Status.Counts.Succeeded;
                if (sweep.Status.State is State.Failed or State.Stopped)
                {
                    throw new CommandException(
                        ExitCode.Failed,
                        $"the sweep ended as {sweep.Status.State.Describe()}: {sweep.Status.Reason}"
                    );
                }

                samples.Add(
                    new Sample(
                        sweep.Status.State == State.Succeeded ? trials : Math.Min(ended, trials - 1),
                        Stopwatch.GetElapsedTime(began),
                        Processor(folder)
                    )
                );
            }
        }

        var seconds = samples[^1].At.TotalSeconds;
        var found = Directory
            .EnumerateFiles(folder.Path, "metrics.jsonl", SearchOption.AllDirectories)
            .SelectMany(Reports)
            .Order()
            .ToList();
        report.Write(
            terminal,
            new JsonObject
            {
                ["trials"] = trials,
                ["trial_seconds"] = length.TotalSeconds,
                ["slots"] = slots,
                ["kills"] = kills,
                ["ideal_seconds"] = Spread.Rounded(ideal.TotalSeconds),
                ["seconds"] = Spread.Rounded(seconds),
                ["overhead"] = Spread.Rounded((seconds / ideal.TotalSeconds) - 1),
                ["between_trials_seconds"] = Spread.Rounded((seconds - ideal.TotalSeconds) * slots / trials),
                ["reports"] = new JsonObject
                {
                    ["expected"] = trials * reports,
                    ["found"] = found.Count,
                    ["per_second"] = Spread.Rounded(found.Count / seconds),
                    ["per_second_of_busiest_minute"] = Spread.Rounded(BusiestMinute(found) / 60.0),
                },
                ["processor_seconds_of_trial"] =
                    kills > 0
                        ? null
                        : new JsonObject
                        {
                            ["first_tenth"] = Spread.Rounded(Cost(samples, 0, trials / 10)),
                            ["last_tenth"] = Spread.Rounded(Cost(samples, trials * 9 / 10, trials)),
                        },
            }
        );
        return ExitCode.Ok;
    }

    private static SweepSpec Spec(int trials, int slots, int steps, int reportEvery)
    {
        var spec = new SweepSpec
        {
            Name = Id,
            Seed = 1,
            Method = "random",
            Limits = new Limits { MaxTrials = trials, MaxConcurrent = slots },
            Trial = new TrialSpec
            {
                Task = "class_conditional",
                Dataset = new DatasetSpec { Name = "modes" },
                Steps = steps,
                ReportEvery = reportEvery,
                Checkpoint = new CheckpointSpec { Every = steps, KeepLast = 1 },
            },
        };
        spec.Parameters["tau"] = new ParameterSpec
        {
            Distribution = "uniform",
            Min = 0.1,
            Max = 1,
        };
        return spec;
    }

    /// <summary>Null if no server answers.</summary>
    private static async Task<Sweep?> GetSweepAsync(ServerGroup servers, CancellationToken cancel)
    {
        try
        {
            using var connection = servers.Connect(cancel);
            return await connection.GetSweepAsync(Id, cancellationToken: cancel);
        }
        catch (RpcException) when (!cancel.IsCancellationRequested)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the server's processor time per trial, in seconds. The period starts when <paramref name="from"/> trials have ended, and ends when
    /// <paramref name="to"/> trials have ended.
    /// </summary>
    private static double Cost(List<Sample> samples, int from, int to)
    {
        var first = samples.Last(sample => sample.Ended <= from);
        var last = samples.First(sample => sample.Ended >= to);
        return (last.Processor - first.Processor).TotalSeconds / Math.Max(1, last.Ended - first.Ended);
    }

    /// <summary>Returns when a trial reported its losses, according to its metrics file. If a step was reported twice, it counts once.</summary>
    private static IEnumerable<DateTimeOffset> Reports(string path) =>
        File.ReadLines(path)
            .Where(line => !line.Contains("\"diversity\"", StringComparison.Ordinal))
            .Select(line => JsonElement.Parse(line))
            .DistinctBy(line => line.GetProperty("step").GetInt32())
            .Select(line => line.GetProperty("at").GetDateTimeOffset());

    /// <summary>Returns the number of reports in the busiest minute.</summary>
    /// <param name="times">Times of all reports, in ascending order.</param>
    private static int BusiestMinute(List<DateTimeOffset> times)
    {
        var most = 0;
        var first = 0;
        for (var last = 0; last < times.Count; last++)
        {
            while (times[last] - times[first] >= TimeSpan.FromMinutes(1))
            {
                first++;
            }

            most = Math.Max(most, last - first + 1);
        }

        return most;
    }

    private static int Pid(ResultsFolder folder) =>
        JsonElement.Parse(File.ReadAllText(folder.Run.GetReadyFile(Silo))).GetProperty("pid").GetInt32();

    /// <summary>Returns the processor time that the server has used since its start. Zero if it isn't running.</summary>
    private static TimeSpan Processor(ResultsFolder folder)
    {
        try
        {
            using var process = Process.GetProcessById(Pid(folder));
            return process.TotalProcessorTime;
        }
        catch (Exception away) when (away is ArgumentException or InvalidOperationException or IOException)
        {
            return TimeSpan.Zero;
        }
    }

    /// <summary>State of the sweep at one moment.</summary>
    /// <param name="Ended">Number of trials that have ended.</param>
    /// <param name="At">Time since the start of the sweep.</param>
    /// <param name="Processor">Processor time of the server so far.</param>
    private readonly record struct Sample(int Ended, TimeSpan At, TimeSpan Processor);
}
