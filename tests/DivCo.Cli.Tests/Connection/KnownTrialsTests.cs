using DivCo.Api.V1;
using DivCo.Client;

namespace DivCo.Cli.Tests.Connection;

public sealed class KnownTrialsTests
{
    private readonly KnownTrials _known = new();

    [Fact]
    public void An_unchanged_trial_stays_and_gets_its_new_rank()
    {
        Assert.Equal([("s/0", 1)], Receive(total: 1, best: 0, ranking: []));
        Assert.Equal([("s/0", 2), ("s/1", 1)], Receive(total: 2, best: 1, ranking: [1, 0]));
    }

    [Fact]
    public void A_whole_answer_replaces_trials_that_the_server_has_lost()
    {
        Receive(total: 1, best: 0, ranking: []);
        Receive(total: 2, best: 1, ranking: [1, 0]);
        Assert.Equal([("s/0", 1)], Receive(total: 1, best: 0, ranking: []));
    }

    private (string Id, int Rank)[] Receive(int total, int best, int[] ranking)
    {
        var answer = new SweepStatus
        {
            Counts = new() { Total = total },
            Trials =
            {
                new Trial { Id = $"s/{best}", Rank = 1 },
            },
            Ranking = { ranking },
        };
        _known.Complete(answer);
        return [.. answer.Trials.Select(trial => (trial.Id, trial.Rank))];
    }
}
