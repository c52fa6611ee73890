using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using DivCo.Cluster.Sweeps;

namespace DivCo.Cluster.Tests.Simulation;

/// <summary>
/// Tests of the decisions that coordinator, trials, device pool and workers make while faults happen.
/// There are thousands of fault schedules. A seed determines each schedule, so it can be replayed.
/// </summary>
[Trait("speed", "slow")]
public sealed class SimulationTests(ITestOutputHelper output)
{
    /// <summary>Environment variable. If set to the number of a schedule, only that schedule runs.</summary>
    private const string Seed = "DIVCO_SIMULATION_SEED";

    /// <summary>Environment variable that limits the search of a million schedules to this many minutes. The next run continues the search.</summary>
    private const string Minutes = "DIVCO_SIMULATION_MINUTES";

    private const int Million = 1_000_000,
        Piece = 10_000;

    /// <summary>
    /// The invariants: the newest durable step of a trial never goes down, unless a user asks for it or that checkpoint is damaged. No
    /// quorum starts behind a checkpoint, or on another hardware class without a user's consent. No checkpoint of an ended trial
    /// disappears, no update is in a model twice, no trial is forgotten, and every waiting trial gives a reason. Neither a record
    /// nor a worker writes into another sweep's folder, and a trial that has succeeded has its last checkpoint in the folder that is there now.
    /// </summary>
    [Fact]
    public void A_thousand_schedules_keep_the_invariants() => Assert.Null(Search(Mistake.None, 0, 1_000));

    [Fact]
    [Trait("speed", "long")]
    public void Nine_thousand_more_keep_the_invariants() => Assert.Null(Search(Mistake.None, 1_000, Piece - 1_000));

    /// <summary>One more invariant: while a device is healthy, every trial ends, and none computes on a device that has failed its test.</summary>
    [Fact]
    public void Three_hundred_schedules_with_faulty_devices_keep_the_invariants() =>
        Assert.Null(Search(Mistake.None, 0, 300, disturbsDevices: true));

    [Fact]
    [Trait("speed", "long")]
    public void A_thousand_more_with_faulty_devices_keep_the_invariants() =>
        Assert.Null(Search(Mistake.None, 300, 1_000, disturbsDevices: true));

    [Theory]
    [InlineData(Mistake.OffersFailedDevices)]
    [InlineData(Mistake.WaitsForHungDevices)]
    public void A_mistake_with_faulty_devices_is_found(Mistake mistake) =>
        Assert.NotNull(Search(mistake, 0, 300, disturbsDevices: true));

    /// <summary>One more invariant: no trial waits for long while another one has more devices than it needs. In every second schedule, an urgent trial pauses the others.</summary>
    [Fact]
    public void A_hundred_schedules_with_growing_trials_keep_the_invariants() =>
        Assert.Null(Search(Mistake.None, 0, 100, growsTrials: true));

    [Fact]
    [Trait("speed", "long")]
    public void Three_hundred_more_with_growing_trials_keep_the_invariants() =>
        Assert.Null(Search(Mistake.None, 100, 300, growsTrials: true));

    [Fact]
    public void A_growing_trial_that_starves_another_is_found() =>
        Assert.Mentions(Search(Mistake.KeepsWhatItHasGrownTo, 0, 300, growsTrials: true), "starves");

    /// <summary>Schedules that violated an invariant until a bug was fixed.</summary>
    [Theory]
    [InlineData(4649)] // a quorum from an old record went on under the epoch of a later one
    [InlineData(9567)] // an old record waited for workers to halt that had already gone on in that epoch
    [InlineData(3737)] // halted workers served another trial, and then ignored the command to halt
    [InlineData(142)] // a record that had not yet marked its folder took the next sweep's new folder for its own
    [InlineData(316, true)] // a trial that must run alone got a restarted device back, beside another trial
    public void A_schedule_of_the_past_keeps_the_invariants(int schedule, bool growsTrials = false) =>
        Assert.Null(Search(Mistake.None, schedule, 1, growsTrials: growsTrials));

    /// <summary>
    /// Searches in batches, so that an interrupted search can continue. The finished batches are
    /// recorded in a file next to the test binaries. Each build of the product has its own file.
    /// </summary>
    [Fact(Explicit = true)]
    public void A_million_schedules_keep_the_invariants()
    {
        var ledger = Path.Combine(
            AppContext.BaseDirectory,
            $"simulation-{typeof(SweepPlan).Assembly.ManifestModule.ModuleVersionId:N}.jsonl"
        );
        var limit = TimeSpan.FromMinutes(
            double.TryParse(Environment.GetEnvironmentVariable(Minutes), CultureInfo.InvariantCulture, out var minutes)
                ? minutes
                : 600
        );
        var started = Stopwatch.GetTimestamp();
        List<SimulatedPiece> pieces = File.Exists(ledger)
            ? [.. File.ReadLines(ledger).Select(line => JsonSerializer.Deserialize<SimulatedPiece>(line)!)]
            : [];
        while (pieces.Count * Piece < Million && Stopwatch.GetElapsedTime(started) < limit)
        {
            var begun = Stopwatch.GetTimestamp();
            var found = Search(Mistake.None, pieces.Count * Piece, Piece);
            pieces.Add(new SimulatedPiece(pieces.Count * Piece, Stopwatch.GetElapsedTime(begun).TotalSeconds, found));
            File.AppendAllLines(ledger, [JsonSerializer.Serialize(pieces[^1])]);
        }

        var seconds = pieces.Sum(piece => piece.Seconds);
        output.WriteLine("| schedules | hours | schedules an hour | found |\n| --- | --- | --- | --- |");
        output.WriteLine(
            string.Create(
                CultureInfo.InvariantCulture,
                $"| {pieces.Count * Piece:N0} | {seconds / 3600:0.00} | {pieces.Count * Piece / (seconds / 3600):N0} | {pieces.Count(piece => piece.Found is not null)} |"
            )
        );
        Assert.All(pieces, piece => Assert.Null(piece.Found));
    }

    /// <summary>
    /// Tests the simulation itself. The test puts an old mistake back in. The search must find the mistake within the given number of schedules.
    /// </summary>
    [Theory]
    [InlineData(Mistake.DeletesWhatItDoesNotKnow, 2000)]
    [InlineData(Mistake.TrustsItsRecord, 200)]
    [InlineData(Mistake.IgnoresTheHardwareClass, 200)]
    [InlineData(Mistake.KeepsAllTrialsInOneRecord, 200)]
    [InlineData(Mistake.ReadsUnderOneLock, 200)]
    [InlineData(Mistake.CountsRevisionsByTheClock, 200)]
    [InlineData(Mistake.RemindsAfterItWrites, 200)]
    [InlineData(Mistake.SweepTrustsTheName, 200)]
    [InlineData(Mistake.TrialTrustsTheName, 200)]
    [InlineData(Mistake.KeepsTrialsOfEarlierSweep, 200)]
    public void A_mistake_of_the_past_is_found(Mistake mistake, int within) =>
        Assert.NotNull(Search(mistake, 0, within + 1));

    private string? Search(
        Mistake mistake,
        int first,
        int count,
        bool disturbsDevices = false,
        bool growsTrials = false
    )
    {
        if (Environment.GetEnvironmentVariable(Seed) is { Length: > 0 } seed)
        {
            first = int.Parse(seed, CultureInfo.InvariantCulture);
            count = 1;
        }

        for (var i = first; i < first + count; i++)
        {
            if (new SimulatedCluster(i, mistake, log: null, disturbsDevices, growsTrials).Run() is { } violation)
            {
                output.WriteLine($"{mistake}: schedule {i}, {violation}; replay it with {Seed}={i}");
                if (mistake == Mistake.None)
                {
                    new SimulatedCluster(i, mistake, output.WriteLine, disturbsDevices, growsTrials).Run();
                }

                return $"{Seed}={i}: {violation}";
            }
        }

        return null;
    }

    /// <summary>Result of ten thousand consecutive schedules.</summary>
    /// <param name="First">Number of the first schedule.</param>
    /// <param name="Found">The violated invariant and the schedule that shows it. Null if all invariants held.</param>
    private sealed record SimulatedPiece(int First, double Seconds, string? Found);
}
