using DivCo.Api.V1;
using DivCo.Sweeps.Search;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Tests.Search;

/// <summary>Requirements for every search method, including future ones.</summary>
[Trait("speed", "slow")]
public sealed class SearchMethodTests
{
    public static TheoryData<string> Methods =>
        [.. SearchMethods.All.Where(method => method.Name != SearchMethods.Grid).Select(method => method.Name)];

    public static TheoryData<string> Problems => [.. SearchProblem.All.Select(problem => problem.Name)];

    [Theory]
    [MemberData(nameof(Methods))]
    public void Proposals_are_repeatable_and_inside_the_space(string name)
    {
        foreach (var problem in SearchProblem.All)
        {
            var results = Known(problem, trials: 24, seed: 7);
            var proposal = Next(name, problem.Space, results);
            var again = Next(name, problem.Space, results);
            Assert.Equal(proposal.Parameters, again.Parameters);
            Assert.Equal(proposal.Reason, again.Reason);
            Assert.NotEqual("", proposal.Reason);
            Assert.NotNull(problem.Space.Locate(proposal.Parameters));

            // No proposal can be better than the known optimum.
            Assert.True(problem.Regret(proposal.Parameters) >= -1e-6);
        }
    }

    [Theory]
    [MemberData(nameof(Methods))]
    public void A_search_goes_on_without_finished_or_successful_trials(string name)
    {
        foreach (var problem in SearchProblem.All)
        {
            var results = Known(problem, trials: 24, seed: 7);
            var running = results with { Finished = [], Running = results.Finished };
            Assert.NotNull(problem.Space.Locate(Next(name, problem.Space, running).Parameters));
            var failed = results with
            {
                Finished = [.. results.Finished.Select(result => result with { Score = double.NaN })],
            };
            Assert.NotNull(problem.Space.Locate(Next(name, problem.Space, failed).Parameters));
        }
    }

    [Theory]
    [MemberData(nameof(Problems))]
    public void Tpe_passes_the_bar(string problem) => MustPass("tpe", problem, seeds: 5, 50, 200);

    [Theory]
    [InlineData("divco_like")]
    [InlineData("branin")]
    [InlineData("conditional")]
    public void Gp_passes_the_bar_with_few_trials(string problem) => MustPass("gp", problem, seeds: 3, 50);

    /// <summary>Runs 20 searches on every problem, which is too slow for a normal test run.</summary>
    [Theory(Explicit = true)]
    [MemberData(nameof(Problems))]
    public void The_default_passes_the_bar_everywhere(string problem) =>
        MustPass(SearchMethods.Auto, problem, seeds: 20, 50, 200);

    [Fact]
    public void A_proposal_works_after_thousands_of_results()
    {
        var problem = SearchProblem.All.First(one => one.Name == "divco_like");
        var results = Known(problem, trials: 5000, seed: 3);
        Assert.NotNull(problem.Space.Locate(Next(SearchMethods.Auto, problem.Space, results).Parameters));
        Assert.NotNull(problem.Space.Locate(Next("gp", problem.Space, results).Parameters));
    }

    [Fact]
    public void The_grid_has_every_combination_once()
    {
        var space = new SearchSpace([new("b", Listed(1, 2, 3)), new("a", Listed(10, 20))]);
        var drawn = Enumerable
            .Range(0, 6)
            .Select(index =>
                SearchMethods
                    .Get(SearchMethods.Grid)
                    .Method.Next(space, new SearchResults(0, index, [], []), default)
                    .Parameters
            );
        Assert.Equal(
            [(10, 1), (10, 2), (10, 3), (20, 1), (20, 2), (20, 3)],
            drawn.Select(values => (values["a"].NumberValue, values["b"].NumberValue))
        );
    }

    private static void MustPass(string method, string name, int seeds, params int[] budgets)
    {
        var problem = SearchProblem.All.First(one => one.Name == name);
        var regrets = Enumerable
            .Range(0, seeds)
            .Select(seed => problem.Search(SearchMethods.Get(method).Method, (ulong)seed, atOnce: 1, budgets))
            .ToList();
        for (var i = 0; i < budgets.Length; i++)
        {
            var median = regrets.Select(regret => regret[i]).Order().ElementAt(seeds / 2);
            TestContext.Current.TestOutputHelper?.WriteLine(
                $"{name} {method} after {budgets[i]}: {median:G3}, bar {SearchAnchors.Bar(name, budgets[i]):G3}"
            );
            Assert.True(
                median <= SearchAnchors.Bar(name, budgets[i]),
                $"{name} after {budgets[i]} trials: regret {median}, expected at most {SearchAnchors.Bar(name, budgets[i])}"
            );
        }
    }

    private static Proposal Next(string name, SearchSpace space, SearchResults results) =>
        SearchMethods.Get(name).Method.Next(space, results, new Draws(results.Seed, results.Index, "search"));

    private static SearchResults Known(SearchProblem problem, int trials, ulong seed)
    {
        var chance = SearchMethods.Get(SearchMethods.Random).Method;
        return new SearchResults(
            seed,
            trials,
            [
                .. Enumerable
                    .Range(0, trials)
                    .Select(index =>
                    {
                        var values = chance
                            .Next(problem.Space, new SearchResults(seed, index, [], []), default)
                            .Parameters;
                        return new Result(index, problem.Space.Locate(values)!, problem.Regret(values));
                    }),
            ],
            []
        );
    }

    private static ParameterSpec Listed(params double[] values) =>
        new() { Values = { values.Select(Value.ForNumber) } };
}
