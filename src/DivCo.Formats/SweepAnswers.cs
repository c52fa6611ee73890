using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Formats;

/// <summary>Functions that keep the API's answers about sweeps small, whatever the number of trials.</summary>
public static class SweepAnswers
{
    /// <summary>Maximum length of each list of trials in one message.</summary>
    private const int MaxListed = 100;

    /// <summary>Returns a copy without trials, and with only the first of the means and of the front.</summary>
    public static Sweep Summarize(Sweep sweep)
    {
        var summary = WithoutLists(sweep);
        summary.Status.Means.AddRange(sweep.Status.Means.Take(MaxListed));
        summary.Status.Front.AddRange(sweep.Status.Front.Take(MaxListed));
        summary.Status.MoreFront += sweep.Status.Front.Count - summary.Status.Front.Count;
        return summary;
    }

    /// <summary>Returns small messages that give the whole sweep when they are merged in order. Only the last one has the id.</summary>
    public static IEnumerable<Sweep> Split(Sweep sweep)
    {
        if (sweep.Status is { Trials.Count: <= MaxListed, Means.Count: <= MaxListed, Front.Count: <= MaxListed })
        {
            return [sweep];
        }

        SweepStatus[] lists =
        [
            .. sweep.Status.Trials.Chunk(MaxListed).Select(part => new SweepStatus { Trials = { part } }),
            .. sweep.Status.Means.Chunk(MaxListed).Select(part => new SweepStatus { Means = { part } }),
            .. sweep.Status.Front.Chunk(MaxListed).Select(part => new SweepStatus { Front = { part } }),
        ];
        return lists.Select(status => new Sweep { Status = status }).Append(WithoutLists(sweep));
    }

    /// <summary>Sends a sweep as the parts of <see cref="Split"/>.</summary>
    public static async Task WriteInPartsAsync(
        this IAsyncStreamWriter<Sweep> stream,
        Sweep sweep,
        CancellationToken cancel
    )
    {
        foreach (var part in Split(sweep))
        {
            await stream.WriteAsync(part, cancel);
        }
    }

    /// <summary>Reads and merges the parts of the next sweep. Null if the stream ends before its last part.</summary>
    public static async Task<Sweep?> ReadWholeAsync(this IAsyncStreamReader<Sweep> stream, CancellationToken cancel)
    {
        var sweep = new Sweep();
        while (await stream.MoveNext(cancel))
        {
            sweep.MergeFrom(stream.Current);
            if (sweep.Id != "")
            {
                return sweep;
            }
        }

        return null;
    }

    /// <summary>Returns true if a sweep has the owner and one of the states that a list asks for.</summary>
    public static bool Matches(this ListSweepsRequest request, Sweep sweep) =>
        (request.SubmittedBy == "" || request.SubmittedBy == sweep.Status.SubmittedBy)
        && (request.States.Count == 0 || request.States.Any(sweep.Status.IsListedAs));

    private static Sweep WithoutLists(Sweep sweep)
    {
        var copy = sweep.Clone();
        copy.Status.Trials.Clear();
        copy.Status.Means.Clear();
        copy.Status.Front.Clear();
        return copy;
    }
}
