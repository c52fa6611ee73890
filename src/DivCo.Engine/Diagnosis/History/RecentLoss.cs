namespace DivCo.Engine.Diagnosis;

/// <summary>
/// The values of one loss in the last tenth of the steps so far. That tenth doesn't depend on the trial's length, so a longer or a shorter trial
/// can reuse a checkpoint. Its start is rounded down to three digits, which leaves at most 101 sums to store.
/// </summary>
/// <param name="Blocks">The sums, oldest first.</param>
public sealed record RecentLoss(IReadOnlyList<LossBlock> Blocks)
{
    internal static RecentLoss Empty { get; } = new([]);

    /// <summary>The mean of the finite values. NaN if there is none.</summary>
    internal double Mean => Blocks.Sum(block => block.Sum) / Blocks.Sum(block => (double)block.Count);

    /// <param name="step">The loss's step, counted from 1.</param>
    internal RecentLoss Add(int step, double loss)
    {
        var first = RoundDown((int)(step * 9L / 10));
        var blocks = Blocks.SkipWhile(block => block.Start < first).ToList();
        var start = RoundDown(step - 1);
        var (sum, count) = double.IsFinite(loss) ? (loss, 1) : (0, 0);
        if (blocks is [.., var last] && last.Start == start)
        {
            blocks[^1] = new(start, last.Sum + sum, last.Count + count);
        }
        else
        {
            blocks.Add(new(start, sum, count));
        }

        return new(blocks);
    }

    private static int RoundDown(int steps) => steps < 1000 ? steps : 10 * RoundDown(steps / 10);
}

/// <summary>The sum of a loss over consecutive steps.</summary>
/// <param name="Start">Number of steps before them.</param>
/// <param name="Count">Number of them in which the loss was finite.</param>
public sealed record LossBlock(int Start, double Sum, int Count);
