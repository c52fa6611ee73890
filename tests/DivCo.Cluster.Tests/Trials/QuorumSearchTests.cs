using DivCo.Cluster.Tests.Trials.Model;

namespace DivCo.Cluster.Tests.Trials;

/// <summary>
/// Search for violated invariants in the elastic quorum protocol, which lets a trial change its workers during the training.
/// Workers die or pause, messages are lost, late or repeated, and two instances of the trial's grain may run at the same time.
/// </summary>
[Trait("speed", "slow")]
public sealed class QuorumSearchTests(ITestOutputHelper output)
{
    private static readonly ModelOptions _small = new()
    {
        Updates = 2,
        Epochs = 2,
        Activations = 0,
    };

    private static readonly ModelOptions _large = new()
    {
        Joiners = 1,
        Updates = 4,
        Epochs = 5,
        Crashes = 2,
        Failures = 1,
        Drains = 1,
        Activations = 2,
        LateReports = true,
    };

    /// <summary>Visits every state within the bounds.</summary>
    [Theory]
    [InlineData(2, 0, 2, 2, 1, true)]
    [InlineData(2, 0, 1, 3, 0, false)]
    [InlineData(1, 1, 2, 2, 1, true)]
    public void Every_state_within_reach_keeps_the_invariants_and_leads_to_the_end(
        int members,
        int joiners,
        int updates,
        int epochs,
        int crashes,
        bool bitsDependOnEpoch
    ) =>
        Search(
            _small with
            {
                Members = members,
                Joiners = joiners,
                Updates = updates,
                Epochs = epochs,
                Crashes = crashes,
                BitsDependOnEpoch = bitsDependOnEpoch,
            }
        );

    [Fact]
    [Trait("speed", "long")]
    public void Every_state_with_two_activations_at_once_keeps_the_invariants() =>
        Search(_small with { Crashes = 0, Activations = 1 });

    [Fact]
    public void Random_walks_find_no_way_around_the_invariants() =>
        Walk(members: 3, epochs: 6, walks: 500, length: 200, atLeast: 30_000);

    [Theory]
    [InlineData(2, 5, 2_600, 150, 130_000)]
    [InlineData(3, 6, 2_000, 200, 140_000)]
    [Trait("speed", "long")]
    public void More_random_walks_find_no_way_around_the_invariants(
        int members,
        int epochs,
        int walks,
        int length,
        int atLeast
    ) => Walk(members, epochs, walks, length, atLeast);

    /// <summary>Visits at least <paramref name="atLeast"/> states, many of them far from the initial one, with every kind of fault.</summary>
    private void Walk(int members, int epochs, int walks, int length, int atLeast)
    {
        var model = new QuorumModel(_large with { Members = members, Epochs = epochs });
        string? stuck = null;
        var result = StateSearch.Walks(model, seed: 1, walks, length, end => stuck ??= FairRun.Outcome(model, end));

        output.WriteLine($"{result.States} states\n{result.CounterExample}{stuck}");
        Assert.Null(result.CounterExample);
        Assert.Null(stuck);
        Assert.Equal(Enum.GetValues<MoveKind>(), result.MoveKinds.Order());
        Assert.True(result.States >= atLeast, $"only {result.States} states");
    }

    /// <summary>Checks the search itself. Each mutation leaves a rule out of the protocol, and the search must find a counterexample.</summary>
    [Theory]
    [InlineData(Mutation.AnswersBeforeTheThreadLeft)]
    [InlineData(Mutation.CopiesInPlace)]
    [InlineData(Mutation.RedoesTheStep)]
    [InlineData(Mutation.SendsBeforeItWrites)]
    [InlineData(Mutation.TakesAnySource)]
    [InlineData(Mutation.SurvivorsBeatCheckpoints)]
    [InlineData(Mutation.BreaksItsPromise)]
    [InlineData(Mutation.ComparesCountsOnly)]
    [Trait("speed", "long")]
    public void A_simpler_protocol_has_a_counter_example(Enum mutation)
    {
        var model = new QuorumModel(
            new ModelOptions
            {
                Updates = 4,
                Epochs = 4,
                Activations = 2,
                Mutation = (Mutation)mutation,
            }
        );
        var result = StateSearch.Walks(model, seed: 1, walks: 20_000, length: 120);

        output.WriteLine($"{result.States} states\n{result.CounterExample}");
        Assert.NotNull(result.CounterExample);
    }

    /// <summary>
    /// Shows why members wait for each other before they start. If no steps are left, the member that
    /// sends its state could finish before the others have received it, and the trial would wait forever.
    /// </summary>
    [Fact]
    [Trait("speed", "long")]
    public void Members_that_start_without_the_others_can_block_the_trial()
    {
        var model = new QuorumModel(_small with { Mutation = Mutation.StartsWithoutTheOthers });
        string? stuck = null;
        StateSearch.Breadth(model, most: 40_000, every: 101, state => stuck ??= FairRun.Outcome(model, state));

        output.WriteLine(stuck ?? "");
        Assert.Matches("cpu0 Completed in epoch 2.* Syncing in epoch 2", stuck);
    }

    private void Search(ModelOptions options)
    {
        var model = new QuorumModel(options);
        string? stuck = null;
        var result = StateSearch.Breadth(model, most: 1_000_000, every: 101, state =>
            stuck ??= FairRun.Outcome(model, state)
        );

        output.WriteLine($"{result.States} states");
        Assert.Null(result.CounterExample);
        Assert.Null(stuck);
        Assert.True(result.Exhausted);
    }
}
