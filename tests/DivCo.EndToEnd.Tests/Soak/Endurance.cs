using System.Diagnostics;
using System.Globalization;
using DivCo.EndToEnd.Tests.Processes;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Soak;

/// <summary>
/// A long test of two servers with Redis and a small disk for results. The servers train one sweep after another,
/// and something goes wrong during each: the second server is killed or paused, the disk is full, or Redis
/// restarts. The first server runs all the time, and its memory use must not grow.
/// </summary>
internal sealed class Endurance(Scenario scenario, Redis redis, SmallDisk disk, Server steady, Server other)
{
    private const int Kinds = 4;
    private static readonly TimeSpan _longerThanALease = TimeSpan.FromSeconds(12);

    public static BaselineRun Baseline { get; } =
        new(
            Specs
                .Tiny(steps: 120, every: 20)
                .Replace("{workers: 2}", "{workers: [1, 2]}")
                .Replace("report_every: 2", "report_every: 1")
        );

    public static async Task<Endurance> Begin(Scenario scenario, SmallDisk disk)
    {
        var redis = await Redis.Start(scenario);
        string[] records = ["--redis", redis.Endpoints];
        return new Endurance(
            scenario,
            redis,
            disk,
            await scenario.Server("steady", options: records),
            await scenario.Server("other", options: records)
        );
    }

    /// <summary>Trains and disturbs one sweep, then measures the resources that the first server uses.</summary>
    public async Task<EnduranceSample> RunSweep(int runNumber, Hashes baseline)
    {
        var id = $"story-{runNumber}";
        var started = Stopwatch.GetTimestamp();
        var sweep = await scenario.Submit(Baseline.Spec, "--id", id);
        await sweep.WaitForStep(step: 10 + (new Random(runNumber).Next(5) * 15));
        var kind = await Disturb(runNumber, sweep);
        var isEqual = Hashes.From(await sweep.WaitForSuccess()) == baseline;
        if (isEqual)
        {
            (await scenario.Run("delete", id, "--yes")).MustSucceed();
        }

        return new EnduranceSample(
            steady.Process.Id,
            runNumber,
            kind,
            Stopwatch.GetElapsedTime(started).TotalSeconds,
            isEqual,
            Status("VmRSS") >> 10,
            Status("RssShmem") >> 10,
            (int)Status("Threads"),
            Directory.GetFileSystemEntries($"/proc/{steady.Process.Id}/fd").Length,
            double.Parse(File.ReadAllText("/proc/loadavg").Split(' ')[0], CultureInfo.InvariantCulture)
        );
    }

    private async Task<string> Disturb(int runNumber, SweepDriver sweep)
    {
        switch (runNumber % Kinds)
        {
            case 0:
                await other.Kill();
                await other.Start();
                return "kill -9";
            case 1:
                // The pause is longer than the server's lease. So the first server continues alone, and the paused one exits when it wakes.
                other.Pause();
                await Task.Delay(_longerThanALease, TestContext.Current.CancellationToken);
                other.Resume();
                await Deadline.Until(
                    "the paused server to end",
                    () => other.Process.HasExited,
                    instead: other.Process.ToString
                );
                await other.Start();
                return "SIGSTOP for 12 s";
            case 2:
                disk.Fill();
                await sweep.WaitUntil("wait for the disk, or be over", it =>
                    it.Status.State == Api.V1.State.Succeeded || it.Status.Trials is [{ Waiting: not "" }]
                );
                disk.Empty();
                return "full disk";
            default:
                await redis.Kill();
                await redis.StartAgain();
                return "kill -9 of Redis";
        }
    }

    /// <summary>Returns a number from /proc/PID/status of the first server.</summary>
    private long Status(string which) =>
        long.Parse(
            File.ReadLines($"/proc/{steady.Process.Id}/status")
                .Single(line => line.StartsWith(which + ":", StringComparison.Ordinal))
                .Split((char[])[' ', '\t'], StringSplitOptions.RemoveEmptyEntries)[1],
            CultureInfo.InvariantCulture
        );
}

/// <summary>Resources that the first server uses after a training run.</summary>
/// <param name="Life">Process ID of the first server.</param>
/// <param name="Kind">Kind of failure, such as kill -9.</param>
/// <param name="Seconds">Duration of the training run.</param>
/// <param name="HashEqual">True if the training run ended with the same weights and state as the undisturbed one.</param>
/// <param name="Resident">Resident memory in MiB.</param>
/// <param name="Shared">Shared memory in MiB.</param>
/// <param name="Load">Load average of the machine over the last minute.</param>
internal sealed record EnduranceSample(
    int Life,
    int Story,
    string Kind,
    double Seconds,
    bool HashEqual,
    long Resident,
    long Shared,
    int Threads,
    int Files,
    double Load
)
{
    private const string Header = """

        | minute | trainings | hash equal | memory, MiB | shared, MiB | threads | open files | load |
        | --- | --- | --- | --- | --- | --- | --- | --- |

        """;

    private const string Legend = """

        Highest values per two minutes of a server that keeps running while another is killed and paused, the results disk is full and Redis loses
        its last second. A row of dashes means that the soak was continued later with a new process.

        """;

    /// <summary>Formats the samples as a table with one row for every two minutes.</summary>
    public static string Table(IReadOnlyList<EnduranceSample> samples)
    {
        var rows = "";
        var minutes = 0.0;
        var life = samples.FirstOrDefault()?.Life;
        List<(int Row, EnduranceSample Sample)> placed = [];
        foreach (var sample in samples)
        {
            minutes += sample.Seconds / 60;
            placed.Add(((int)(minutes / 2), sample));
        }

        foreach (var row in placed.GroupBy(entry => (entry.Sample.Life, entry.Row)))
        {
            rows += row.Key.Life == life ? "" : "| - | - | - | - | - | - | - | - |\n";
            life = row.Key.Life;
            var all = row.Select(entry => entry.Sample).ToList();
            rows += string.Create(
                CultureInfo.InvariantCulture,
                $"| {2 * row.Key.Row} | {all.Count} | {(all.All(sample => sample.HashEqual) ? "yes" : "NO")} | {all.Max(sample => sample.Resident)} | {all.Max(sample => sample.Shared)} "
                    + $"| {all.Max(sample => sample.Threads)} | {all.Max(sample => sample.Files)} | {all.Max(sample => sample.Load):0} |\n"
            );
        }

        var kinds = string.Join(
            ", ",
            samples.GroupBy(sample => sample.Kind).Select(kind => $"{kind.Count()} x {kind.Key}")
        );
        return samples.Count == 0 ? "" : $"{Header}{rows}{Legend}{minutes:0} minutes: {kinds}.\n";
    }
}
