using System.Text;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>A check that decisions.jsonl contains everything that decisions depend on, even if coordinators were killed.</summary>
public sealed class SweepReplayTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    [Theory]
    [InlineData("auto", "asha")]
    [InlineData("random", null)]
    [Trait("speed", "slow")]
    public async Task A_replay_reproduces_every_decision(string method, string? stopping)
    {
        var spec = Specs.Random(maxTrials: 12, maxConcurrent: 3);
        spec.Method = method;
        spec.EarlyTerminate = stopping is null
            ? null
            : new()
            {
                Type = stopping,
                MinSteps = 20,
                Eta = 3,
            };
        var journal = Records.Journal(_folder.Path);
        var results = Path.Combine(_folder.Path, "results");
        var file = Path.Combine(results, "decisions.jsonl");
        var record = await Records.Open(journal, results);

        // This state never leaves the memory. The replay has only the file.
        var state = SweepPlan.Next(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        await record.Write(state);
        for (var turn = 1; !state.Phase.HasEnded(); turn++)
        {
            var read = new DecisionFile(new(results), NullLogger.Instance).Read()!;
            state = Decide(state, turn);
            Assert.Equal(Format(state), Format(Decide(read, turn)));
            await record.Write(Decide(record.State, turn));
            if (turn % 7 == 6 && !state.Phase.HasEnded())
            {
                // The coordinator dies while it writes the file.
                var text = await File.ReadAllTextAsync(file, TestContext.Current.CancellationToken);
                await File.WriteAllTextAsync(
                    file,
                    turn % 2 == 0 ? text[..^100] : text + text[^30..],
                    TestContext.Current.CancellationToken
                );
                record = await Records.Open(journal, results);
            }
        }
    }

    public void Dispose() => _folder.Dispose();

    private static CoordinatorState Decide(CoordinatorState state, int turn) =>
        SweepPlan.Next(
            PaperSweep.Report(
                state with
                {
                    Identity = null,
                    DecidedAt = DateTimeOffset.UnixEpoch.AddSeconds(turn),
                    CheckpointsToDelete = [],
                },
                turn,
                (trial, _) => trial.Parameters.Fields["lambda_contra"].NumberValue
            )
        );

    /// <summary>Returns a state as text. Leaves out the trials' reports, which are only saved with a decision.</summary>
    private static string Format(CoordinatorState state) =>
        Encoding.UTF8.GetString(
            new SweepBatch
            {
                Turn = 0,
                Sweep = state,
                Count = state.Trials.Count,
                Trials = [.. state.Trials.Select(trial => trial with { Report = TrialReport.None })],
            }.ToJson()
        );
}
