using DivCo.Cluster.Sweeps;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>
/// A check that decisions.jsonl contains everything that decisions depend on. It repeats each decision
/// with the facts that the sweep knew at the time, and finds the first difference. Pure functions.
/// </summary>
internal static class SweepReplay
{
    /// <param name="Decisions">Number of decisions that were repeated with the same result.</param>
    /// <param name="Turn">Number of the turn (round of decisions) with the first difference. Null if all decisions are the same.</param>
    /// <param name="Written">The first recorded decision that differs. Empty if the recorded sweep made none.</param>
    /// <param name="Again">The decision that the replay makes instead. Empty if it makes none.</param>
    internal sealed record Outcome(int Decisions, long? Turn = null, string Written = "", string Again = "");

    /// <param name="events">All lines of decisions.jsonl, in their order.</param>
    public static Outcome Check(IEnumerable<SweepEvent> events)
    {
        var (state, decisions) = (new CoordinatorState(), 0);
        foreach (var turn in GroupByTurn(events))
        {
            state = turn.Where(one => one.Kind != SweepEventKind.Decided)
                .Aggregate(state, (now, one) => one.Apply(now)) with
            {
                DecidedAt = turn[0].At,
            };
            if (turn[0].Kind == SweepEventKind.Asked)
            {
                continue;
            }

            var recorded = turn.Where(one => one.Kind == SweepEventKind.Decided).ToList();
            var written = FormatDecisions(recorded);
            var again = FormatDecisions(SweepEvent.Diff(state, SweepPlan.Next(state), SweepEventKind.Decided));
            for (var i = 0; i < Math.Max(written.Count, again.Count); i++)
            {
                var (before, now) = (written.ElementAtOrDefault(i) ?? "", again.ElementAtOrDefault(i) ?? "");
                if (before != now)
                {
                    return new Outcome(decisions, turn[0].Turn, before, now);
                }

                decisions++;
            }

            state = recorded.Aggregate(state, (now, one) => one.Apply(now));
        }

        return new Outcome(decisions);
    }

    private static IEnumerable<List<SweepEvent>> GroupByTurn(IEnumerable<SweepEvent> events)
    {
        List<SweepEvent> turn = [];
        foreach (var one in events)
        {
            if (turn.Count > 0 && turn[0].Turn != one.Turn)
            {
                yield return turn;
                turn = [];
            }

            turn.Add(one);
        }

        if (turn.Count > 0)
        {
            yield return turn;
        }
    }

    /// <summary>
    /// Returns decisions as text, so that they can be compared. Leaves out their turn, time and reasons.
    /// </summary>
    private static List<string> FormatDecisions(IEnumerable<SweepEvent> events) =>
        [
            .. events
                .Select(one =>
                    one with
                    {
                        Turn = 0,
                        At = default,
                        StopReason = string.IsNullOrEmpty(one.StopReason) ? one.StopReason : "stops",
                        SearchReason = null,
                        Reason = null,
                        StoppingReason = null,
                    }
                )
                .Where(one => one != new SweepEvent { Kind = one.Kind, Trial = one.Trial })
                .Select(one => one.ToJson()),
        ];
}
