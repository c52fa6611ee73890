namespace DivCo.Engine.Diagnosis;

/// <summary>
/// The rule for how many skipped updates a trial survives. A bad row comes once in each epoch, but weights that have diverged fail on every batch.
/// The rule depends only on step numbers, so it gives the same answer for any workers, and whenever it's asked.
/// </summary>
public static class SkipLimit
{
    /// <summary>A trial fails if it skips one update this many times in a row.</summary>
    public const int LongestStreak = 10;

    /// <summary>A trial also fails if it ends with such a streak, because nothing shows that its weights still work.</summary>
    public const int LongestFinalStreak = 5;

    /// <summary>A trial also fails if <see cref="MostSteps"/> of this many consecutive steps have a skip.</summary>
    public const int Window = 100;

    public const int MostSteps = 75;

    /// <summary>The training asks at least every this many steps.</summary>
    public const int CheckEvery = 100;

    /// <summary>Returns the first moment at which the skips were too many. Null if they never were.</summary>
    /// <param name="steps">Number of steps of the trial if it has reached its end. Otherwise null.</param>
    public static SkipExcess? FindExcess(SkipHistory skips, int? steps)
    {
        var window = new Queue<SkippedUpdate>();
        var lastStep = 0;
        foreach (var skip in skips.Recent)
        {
            if (skip.Streak >= LongestStreak)
            {
                return DescribeStreak(skips, skip);
            }

            if (skip.Step != lastStep)
            {
                lastStep = skip.Step;
                window.Enqueue(skip);
            }

            while (window.TryPeek(out var oldest) && oldest.Step <= skip.Step - Window)
            {
                window.Dequeue();
            }

            if (window.Count >= MostSteps)
            {
                var first = window.Peek();
                return new(
                    first,
                    $"{MostSteps} of the steps from {first.Step} to {skip.Step} skipped an optimizer step"
                );
            }
        }

        var final = skips.Recent.LastOrDefault(skip => steps is { } end && EndsTrial(skips, skip, end));
        return final is null ? null : DescribeStreak(skips, final);
    }

    private static bool EndsTrial(SkipHistory skips, SkippedUpdate skip, int steps) =>
        skips.Streaks.GetValueOrDefault(skip.Update) == skip.Streak
        && skips.Recent.Last(other => other.Update == skip.Update) == skip
        && (skip.Streak >= LongestFinalStreak || 2 * skip.Streak > steps);

    private static SkipExcess DescribeStreak(SkipHistory skips, SkippedUpdate last)
    {
        var first = skips.Recent.LastOrDefault(skip =>
            skip.Update == last.Update && skip.Streak == 1 && skip.Step <= last.Step
        ) ?? last;
        var when =
            first == last
                ? $"in step {last.Step}"
                : $"{last.Streak} times in a row, in steps {first.Step} to {last.Step}";
        return new(first, $"the optimizer step of {last.Update} was skipped {when}");
    }
}
