using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Tests.Server;
using DivCo.Protocol.V1;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>
/// Tests of decisions.jsonl, the file with every decision of a sweep and all data needed
/// to make the decision again. The file must be complete even if coordinators were killed.
/// </summary>
public sealed class SweepReplayTests : IDisposable
{
    private readonly TemporaryFolder _folder = new();

    private string Path => System.IO.Path.Combine(_folder.Path, "results", DecisionFile.Name);

    [Theory]
    [InlineData("auto", true)]
    [InlineData("random", false)]
    [InlineData("pbt", true)]
    public async Task A_replay_reproduces_every_decision(string method, bool early)
    {
        var state = await Run(method, early);
        var events = DecisionFile.Read(Path).ToList();
        var replay = SweepReplay.Check(events);
        Assert.Null(replay.Turn);
        Assert.InRange(replay.Decisions, state.Trials.Count, 1000);

        // If one result is changed, a search method that learns from results decides
        // differently from then on. The check must find the first decision that differs.
        var changed = events.FindIndex(one => one.Trial == 3 && one.Values is not null);
        events[changed] = events[changed] with
        {
            Values = [.. events[changed].Values!.Select(value => value with { Values = [-100] })],
        };
        var other = SweepReplay.Check(events);
        Assert.Equal(early, other.Turn is not null);
        Assert.True(!early || (other.Turn >= events[changed].Turn && other.Written != other.Again), $"{other}");
    }

    public void Dispose() => _folder.Dispose();

    /// <summary>Runs a sweep of thirty trials whose coordinator dies every few turns, sometimes while it writes the decision file.</summary>
    private async Task<CoordinatorState> Run(string method, bool early)
    {
        var spec = Specs.Random(maxTrials: 30, maxConcurrent: 3);
        (spec.Method, spec.EarlyTerminate) = (
            method,
            early
                ? new EarlyTerminate
                {
                    Type = method == "pbt" ? method : "asha",
                    MinSteps = 20,
                    Eta = 3,
                }
                : null
        );
        spec.Limits.MaxConcurrent = method == "pbt" ? 10 : 3;
        var (journal, head) = (
            new FolderJournal(
                new FolderStore(new FolderOptions { Path = System.IO.Path.Combine(_folder.Path, "data") })
            ),
            new Head()
        );
        var record = await Open();
        await record.Write(SweepPlan.Create(spec, DateTimeOffset.UnixEpoch));
        for (var turn = 0; !record.State.Phase.HasEnded(); turn++)
        {
            var known =
                turn == 0
                    ? record.State
                    : PaperSweep.Report(record.State, turn, (trial, _) =>
                        trial.Parameters.Fields["lambda_contra"].NumberValue
                    );
            known = known with { DecidedAt = DateTimeOffset.UnixEpoch.AddSeconds(turn) };
            await record.Write(SweepPlan.Next(known), known);
            if (turn % 7 == 6)
            {
                var text = await File.ReadAllTextAsync(Path);
                await File.WriteAllTextAsync(Path, turn % 2 == 0 ? text[..^100] : text + text[^30..]);
                record = await Open();
            }
        }

        return record.State;

        async Task<SweepRecord> Open()
        {
            var opened = new SweepRecord(
                "s",
                head,
                journal,
                new DecisionFile(System.IO.Path.GetDirectoryName(Path)!),
                (_, _) => { }
            );
            await opened.Open();
            return opened;
        }
    }

    /// <summary>Main record of a sweep, kept in memory.</summary>
    private sealed class Head : IPersistentState<CoordinatorState>
    {
        public CoordinatorState State { get; set; } = new();

        public string Etag => "";

        public bool RecordExists => true;

        public Task ClearStateAsync() => throw new NotSupportedException();

        public Task WriteStateAsync() => Task.CompletedTask;

        public Task ReadStateAsync() => Task.CompletedTask;
    }
}
