using System.Collections.Concurrent;
using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>
/// Time limits for waiting. A limit counts from the last progress of the test's processes, because a busy machine makes everything slower, but
/// doesn't stop it. Each printed line is progress, and so is each second of processor time. After the limit, an exception says what was expected and what was found instead.
/// </summary>
internal static class Deadline
{
    /// <summary>Limit for anything that should happen immediately. It's generous, because the machine may be busy with other tests.</summary>
    public static readonly TimeSpan Soon = TimeSpan.FromMinutes(1);

    /// <summary>Limit for a training run that normally takes a few seconds.</summary>
    public static readonly TimeSpan Training = TimeSpan.FromMinutes(5);

    /// <summary>A process may print or compute for ever without getting anywhere, so a wait lasts at most this many times its limit.</summary>
    private const int MaxStretch = 5;

    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(50);

    /// <summary>For each test class, the timestamp of its last progress. The tests of a class run one after another.</summary>
    private static readonly ConcurrentDictionary<string, long> _progress = [];

    private static string TestClass => TestContext.Current.TestClass?.UniqueID ?? "";

    /// <summary>Returns a function that restarts the limits of the current test's waits. Any thread may call it.</summary>
    public static Action TrackProgress()
    {
        var testClass = TestClass;
        return () => _progress[testClass] = Stopwatch.GetTimestamp();
    }

    /// <summary>Returns true if a wait has failed.</summary>
    /// <param name="waited">The time since the wait began.</param>
    /// <param name="silent">The time since the last progress, which may be before the wait began.</param>
    public static bool HasPassed(TimeSpan limit, TimeSpan waited, TimeSpan silent) =>
        (waited > limit && silent > limit) || waited > MaxStretch * limit;

    /// <summary>Calls <paramref name="poll"/> repeatedly until it returns a value other than null.</summary>
    public static async Task<T> Until<T>(
        string what,
        Func<Task<T?>> poll,
        TimeSpan? within = null,
        Func<string>? instead = null,
        TimeSpan? period = null
    )
        where T : class
    {
        var started = Stopwatch.GetTimestamp();
        using var timer = new PeriodicTimer(period ?? _period);
        while (await poll() is var seen)
        {
            if (seen is not null)
            {
                return seen;
            }

            var silent = Stopwatch.GetElapsedTime(_progress.GetValueOrDefault(TestClass, started));
            if (HasPassed(within ?? Soon, Stopwatch.GetElapsedTime(started), silent))
            {
                break;
            }

            await timer.WaitForNextTickAsync(TestContext.Current.CancellationToken);
        }

        throw new TimeoutException($"Waited {Stopwatch.GetElapsedTime(started)} for {what}. {instead?.Invoke()}");
    }

    public static async Task Until(
        string what,
        Func<bool> happened,
        TimeSpan? within = null,
        Func<string>? instead = null
    ) => await Until(what, () => Task.FromResult(happened() ? what : null), within, instead);
}
