using DivCo.Protocol.V1;

namespace DivCo.Protocol;

/// <summary>Pure functions that keep the API's answers about sweeps small, whatever the number of trials.</summary>
public static class SweepAnswers
{
    /// <summary>Maximum length of each list of trials in one message.</summary>
    private const int MaxListed = 100;

    /// <summary>Returns a copy without trials, and with only the first of the tied trials and of the front.</summary>
    public static Sweep Summarize(Sweep sweep)
    {
        var summary = WithoutLists(sweep);
        summary.Status.Tied.AddRange(sweep.Status.Tied.Take(MaxListed));
        summary.Status.Front.AddRange(sweep.Status.Front.Take(MaxListed));
        summary.Status.MoreTied += sweep.Status.Tied.Count - summary.Status.Tied.Count;
        summary.Status.MoreFront += sweep.Status.Front.Count - summary.Status.Front.Count;
        return summary;
    }

    /// <summary>Returns small messages that give the whole sweep when they are merged in order.</summary>
    public static IEnumerable<Sweep> Split(Sweep sweep)
    {
        SweepStatus[] lists =
        [
            .. sweep.Status.Trials.Chunk(MaxListed).Select(part => new SweepStatus { Trials = { part } }),
            .. sweep.Status.Tied.Chunk(MaxListed).Select(part => new SweepStatus { Tied = { part } }),
            .. sweep.Status.Front.Chunk(MaxListed).Select(part => new SweepStatus { Front = { part } }),
        ];
        return lists.Select(status => new Sweep { Status = status }).Prepend(WithoutLists(sweep));
    }

    /// <summary>Returns true if a sweep has the owner and one of the states that a list asks for.</summary>
    public static bool Matches(this ListSweepsRequest request, Sweep sweep) =>
        (request.SubmittedBy == "" || request.SubmittedBy == sweep.Status.SubmittedBy)
        && (request.States.Count == 0 || request.States.Contains(sweep.Status.State));

    private static Sweep WithoutLists(Sweep sweep)
    {
        var copy = sweep.Clone();
        copy.Status.Trials.Clear();
        copy.Status.Tied.Clear();
        copy.Status.Front.Clear();
        return copy;
    }
}
