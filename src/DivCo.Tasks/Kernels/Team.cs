namespace DivCo.Tasks.Kernels;

/// <summary>The threads of a kernel. They only divide results among themselves, never a sum, so their number changes no bit.</summary>
/// <param name="RunAll">Calls its argument once with the number of each thread, and returns when all calls have ended.</param>
internal sealed record Team(int Size, Action<Action<int>> RunAll)
{
    /// <summary>Below this number of values, waking another thread takes longer than the work.</summary>
    private const long LeastValues = 1 << 15;

    public static Team One { get; } = new(1, work => work(0));

    /// <summary>Returns the team for work on this many values.</summary>
    public Team For(long values) => values < LeastValues ? One : this;

    /// <summary>Gives each thread a share of a range. <paramref name="work"/> gets the thread's number and its share, which isn't empty.</summary>
    public void Divide(Part range, Action<int, Part> work)
    {
        if (range.Count == 1)
        {
            work(0, range);
            return;
        }

        RunAll(thread =>
        {
            if (range.Share(thread, Size) is { Count: > 0 } share)
            {
                work(thread, share);
            }
        });
    }
}
