using DivCo.Sweeps.Search;

namespace DivCo.Sweeps.Tests.Search;

/// <summary>
/// Simulation of 100 training runs under a stopping rule, as search-anchors.json
/// describes them. Each run makes up to 27 reports, and 8 runs train at the same time.
/// </summary>
internal static class StoppingProblem
{
    private const int Trials = 100,
        Reports = 27,
        Slots = 8;

    /// <summary>
    /// Returns two results: the share of all possible reports that were made, and whether the trial that would have ended best has won.
    /// </summary>
    public static (double Budget, bool BestWon) Run(IStoppingRule rule, string curves, int minSteps, ulong seed)
    {
        var problem = SearchProblem.All.First(one => one.Name == "divco_like");
        var truths = Enumerable
            .Range(0, Trials)
            .Select(index =>
            {
                var draws = new Draws(seed, index, "curve");
                var q = problem.Regret(
                    new RandomMethod().Next(problem.Space, new SearchResults(seed, index, [], []), draws).Parameters
                );
                var speed =
                    curves == "late"
                        ? 1.5 + (9 * Math.Pow(1 - (q / 0.425739624), 1.5) * Math.Exp(0.2 * draws.Normal(0)))
                        : 3 * Math.Exp(0.4 * draws.Normal(0));
                var collapse =
                    curves == "collapse" && draws.Uniform(1) < 0.25
                        ? 1 + (int)(draws.Uniform(2) * Reports)
                        : int.MaxValue;
                return (
                    Collapse: collapse,
                    Values: Enumerable
                        .Range(1, Reports)
                        .Select(t =>
                            (t >= collapse ? 0.45 : q + ((0.45 - q) * Math.Exp(-t / speed)))
                            + (0.012 * draws.Normal(10 + t))
                        )
                        .ToArray()
                );
            })
            .ToList();

        var reached = new List<List<(int Step, double Score)>>();
        var running = new List<int>();
        var paused = new HashSet<int>();
        var made = 0;
        var rungs = new int[Trials];
        while (true)
        {
            // Fill the free slots. Paused trials that may continue come first, beginning with the highest rung. If there are none, start a new trial.
            while (running.Count < Slots)
            {
                var now = State();
                var next = paused
                    .GroupBy(index => reached[index].Count)
                    .OrderByDescending(group => group.Key)
                    .Select(group => group.OrderBy(index => reached[index][^1].Score).First())
                    .Where(index => Decide(now, index) == TrialAction.Continue)
                    .Select(index => (int?)index)
                    .FirstOrDefault();
                if (next is null && reached.Count == Trials)
                {
                    break;
                }

                if (next is { } promoted)
                {
                    paused.Remove(promoted);
                }
                else
                {
                    reached.Add([]);
                }

                running.Add(next ?? reached.Count - 1);
            }

            if (running.Count == 0)
            {
                break;
            }

            foreach (var index in running.ToList())
            {
                reached[index].Add((reached[index].Count + 1, truths[index].Values[reached[index].Count]));
                made++;
                var now = State();
                var action = reached[index].Count == Reports ? TrialAction.Stop : Decide(now, index);
                if (action != TrialAction.Continue)
                {
                    running.Remove(index);
                    _ = action == TrialAction.Pause && paused.Add(index);
                }
            }
        }

        var winner = Enumerable
            .Range(0, Trials)
            .Where(index => reached[index].Count == Reports)
            .MinBy(index => truths[index].Values[^1]);
        return (
            (double)made / (Trials * Reports),
            winner == Enumerable.Range(0, Trials).MinBy(index => truths[index].Values[^1])
        );

        TrialAction Decide(Curves now, int index)
        {
            var verdict = rule.Decide(now, now.Trials[index]);
            rungs[index] = verdict.Rung ?? 0;
            return verdict.Action;
        }

        Curves State() =>
            new(
                [
                    .. reached.Select(
                        (values, index) =>
                            new Curve(index, Reports, values)
                            {
                                IsLost = values.Count >= truths[index].Collapse,
                                IsPaused = paused.Contains(index),
                                Rung = rungs[index],
                            }
                    ),
                ],
                minSteps,
                Eta: 3,
                CheckpointEvery: 1
            );
    }
}
