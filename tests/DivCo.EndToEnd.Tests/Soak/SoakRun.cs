using System.Diagnostics;
using System.Globalization;
using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Soak;

/// <summary>One training run. Its servers are disturbed again and again until the training ends.</summary>
/// <param name="kind">Kind of failure, such as kill -9.</param>
/// <param name="number">Number of the training run, which is also its random seed.</param>
/// <param name="placement">Finds the servers with the sweep's grains and devices.</param>
/// <param name="finalOutput">Returns the complete output of the process that trains. Null while the process runs.</param>
internal sealed class SoakRun(
    string kind,
    int number,
    LossReports reports,
    PlacementFinder placement,
    Func<string?> finalOutput
)
{
    public const int Steps = 500;
    private const int BatchSize = 8;
    private const int MaxPause = 1500; // ms
    private const int LongestLine = 400;
    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(100);

    private readonly List<SoakEvent> _events = [];

    public static BaselineRun Baseline { get; } =
        new(
            Specs
                .Tiny(steps: Steps, every: 250)
                .Replace("{workers: 2}", "{workers: [1, 3]}")
                .Replace("report_every: 2", "report_every: 1")
        );

    public int Count => _events.Count;

    /// <summary>Random numbers. The seed is the number of the training run, so a repeated run gets the same ones.</summary>
    public Random Draw { get; } = new(number);

    /// <summary>Waits for a random time, and then until at least two servers train.</summary>
    /// <param name="choose">Chooses one of the servers that train. Returns null if none of them is suitable yet.</param>
    /// <returns>The server to disturb. Null if the training ended before one was chosen.</returns>
    public async Task<string?> ChooseVictim(Func<IReadOnlyList<string>, string?> choose)
    {
        await Task.Delay(Draw.Next(MaxPause), TestContext.Current.CancellationToken);
        var victim = await Deadline.Until(
            "a victim",
            () =>
                Task.FromResult(
                    IsOver() ? ""
                    : FindTrainingServers() is { Count: > 1 } servers ? choose(servers)
                    : null
                ),
            TimeSpan.FromMinutes(3),
            placement.ToString,
            _period
        );
        return victim == "" ? null : victim;
    }

    /// <summary>
    /// Disturbs a server and measures the time to the next committed update. Nothing is recorded if the last update was already committed.
    /// </summary>
    public async Task Disturb(string victim, Action what)
    {
        var epoch = reports.Last()!.Epoch;
        var held = placement.Leader == victim;
        var started = Stopwatch.GetTimestamp();
        what();
        var next = await reports.After(epoch, Steps, finalOutput, instead: DescribePlacement);
        if (next.Epoch > epoch)
        {
            _events.Add(
                new SoakEvent(
                    kind,
                    number,
                    victim,
                    held,
                    Stopwatch.GetElapsedTime(started).TotalSeconds,
                    false,
                    0,
                    0,
                    Load()
                )
            );
        }
    }

    /// <summary>Records the events together with the outcome of the training run.</summary>
    public async Task End(Hashes hashes)
    {
        KeepLog();
        var steps = reports.Steps;
        var lost = Enumerable.Range(1, Steps).Except(steps).Count();
        var twice = steps.Count - steps.Distinct().Count();
        var isEqual = hashes == await SoakLedger.GetBaselineHashes();
        SoakLedger.Add(
            _events.Select(one =>
                one with
                {
                    HashEqual = isEqual,
                    SamplesLost = lost * BatchSize,
                    SamplesTwice = twice * BatchSize,
                }
            )
        );
        Assert.True(
            isEqual,
            $"{kind}, training run {number}: {hashes} instead of {await SoakLedger.GetBaselineHashes()}"
        );
        Assert.Equal((0, 0), (lost, twice));
    }

    private string DescribePlacement()
    {
        KeepLog();
        return $"{placement}. Log: {LogFile}";
    }

    private string LogFile => Path.Combine(SoakLedger.Folder, $"{kind.Replace(' ', '-')}-{number}.log");

    private void KeepLog() =>
        File.WriteAllLines(
            LogFile,
            placement.Log.Select(line => line.Length > LongestLine ? line[..LongestLine] : line)
        );

    private bool IsOver() => finalOutput() is not null || reports.Last()?.Step >= Steps;

    /// <summary>Returns the servers of the current quorum. Null until this quorum has committed an update.</summary>
    private IReadOnlyList<string>? FindTrainingServers() =>
        placement.Quorum is { } quorum && reports.Last()?.Epoch == quorum.Epoch ? quorum.Servers : null;

    private static double Load() =>
        double.Parse(File.ReadAllText("/proc/loadavg").Split(' ')[0], CultureInfo.InvariantCulture);
}
