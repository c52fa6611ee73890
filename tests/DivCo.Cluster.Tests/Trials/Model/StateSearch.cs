namespace DivCo.Cluster.Tests.Trials.Model;

/// <param name="States">Number of different states visited.</param>
/// <param name="Exhausted">True if every state within the bounds was visited.</param>
/// <param name="MoveKinds">Kinds of events that took place.</param>
/// <param name="CounterExample">The moves that lead to a violated invariant, and a description of the violation. Null if all invariants held.</param>
internal sealed record SearchResult(
    int States,
    bool Exhausted,
    IReadOnlySet<MoveKind> MoveKinds,
    string? CounterExample
);

/// <summary>Search for states of a model that violate an invariant, either among all states or along random walks.</summary>
internal static class StateSearch
{
    /// <summary>Searches all states breadth-first, so that a counterexample is as short as possible.</summary>
    /// <param name="visit">Called for some of the states: for every hundredth one if <paramref name="every"/> is 100.</param>
    public static SearchResult Breadth(QuorumModel model, int most, int every = 0, Action<ModelState>? visit = null)
    {
        var seen = new HashSet<UInt128>();
        var found = new List<(int Parent, string Move)>();
        var moveKinds = new HashSet<MoveKind>();
        var queue = new Queue<(ModelState State, int Index)>();
        var initial = model.Initial();
        seen.Add(ModelHash.Compute(initial));
        found.Add((-1, ""));
        queue.Enqueue((initial, 0));
        while (queue.TryDequeue(out var entry))
        {
            if (every > 0 && entry.Index % every == 0)
            {
                visit!(entry.State);
            }

            foreach (var move in model.Moves(entry.State))
            {
                if (model.Apply(entry.State, move) is not { } next || !seen.Add(ModelHash.Compute(next)))
                {
                    continue;
                }

                moveKinds.Add(move.Kind);
                if (next.Violation is not null)
                {
                    return new SearchResult(
                        seen.Count,
                        false,
                        moveKinds,
                        Trace(found, entry.Index) + Line(entry.State, move) + next.Violation
                    );
                }

                if (seen.Count >= most)
                {
                    return new SearchResult(seen.Count, false, moveKinds, null);
                }

                found.Add((entry.Index, Line(entry.State, move)));
                queue.Enqueue((next, found.Count - 1));
            }
        }

        return new SearchResult(seen.Count, true, moveKinds, null);
    }

    /// <summary>
    /// Explores states far from the initial one by random walks. Each walk draws its own probabilities for the kinds of
    /// events. With equal probabilities, no walk would reach many epochs or commits. The same seed gives the same walks.
    /// </summary>
    /// <param name="end">Called with the last state of each walk.</param>
    public static SearchResult Walks(QuorumModel model, int seed, int walks, int length, Action<ModelState>? end = null)
    {
        var random = new Random(seed);
        var seen = new HashSet<UInt128>();
        var moveKinds = new HashSet<MoveKind>();
        for (var walk = 0; walk < walks; walk++)
        {
            var weights = Enum.GetValues<MoveKind>().Select(_ => Math.Exp(4 * random.NextDouble())).ToArray();
            var state = model.Initial();
            var here = ModelHash.Compute(state);
            var trace = new List<(ModelState State, Move Move)>();
            for (var tries = 0; tries < 4 * length && trace.Count < length; tries++)
            {
                // Moves that change nothing don't count as steps. Most of them deliver an old message again.
                var move = Draw(model.Moves(state), weights, random);
                if (model.Apply(state, move) is not { } next || ModelHash.Compute(next) is var there && there == here)
                {
                    continue;
                }

                here = there;
                trace.Add((state, move));
                moveKinds.Add(move.Kind);
                seen.Add(here);
                if (next.Violation is not null)
                {
                    return new SearchResult(
                        seen.Count,
                        false,
                        moveKinds,
                        string.Concat(trace.Select(step => Line(step.State, step.Move))) + next.Violation
                    );
                }

                state = next;
            }

            end?.Invoke(state);
        }

        return new SearchResult(seen.Count, false, moveKinds, null);
    }

    private static Move Draw(List<Move> moves, double[] weights, Random random)
    {
        Span<int> counts = stackalloc int[weights.Length];
        foreach (var move in moves)
        {
            counts[(int)move.Kind]++;
        }

        var sum = 0.0;
        for (var kind = 0; kind < weights.Length; kind++)
        {
            sum += counts[kind] > 0 ? weights[kind] : 0;
        }

        var draw = random.NextDouble() * sum;
        var drawn = -1;
        for (var kind = 0; kind < weights.Length && draw >= 0; kind++)
        {
            if (counts[kind] > 0)
            {
                drawn = kind;
                draw -= weights[kind];
            }
        }

        var nth = random.Next(counts[drawn]);
        foreach (var move in moves)
        {
            if ((int)move.Kind == drawn && nth-- == 0)
            {
                return move;
            }
        }

        throw new InvalidOperationException("No move found, although an activation can always look.");
    }

    private static string Line(ModelState state, Move move) => QuorumModel.Describe(state, move) + "\n";

    private static string Trace(List<(int Parent, string Move)> found, int index) =>
        index < 0 ? "" : Trace(found, found[index].Parent) + found[index].Move;
}
