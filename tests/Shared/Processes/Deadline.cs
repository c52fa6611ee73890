using System.Diagnostics;

namespace DivCo.Tests;

/// <summary>Time limits for waiting. After the limit, an exception says what was expected and what was found instead.</summary>
internal static class Deadline
{
    /// <summary>Limit for anything that should happen immediately. It's generous, because the machine may be busy with other tests.</summary>
    public static readonly TimeSpan Soon = TimeSpan.FromMinutes(1);

    /// <summary>Limit for a training run that normally takes a few seconds.</summary>
    public static readonly TimeSpan Training = TimeSpan.FromMinutes(5);

    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(50);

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

            if (Stopwatch.GetElapsedTime(started) > (within ?? Soon))
            {
                break;
            }

            await timer.WaitForNextTickAsync(TestContext.Current.CancellationToken);
        }

        throw new TimeoutException($"Waited {within ?? Soon} for {what}. {instead?.Invoke()}");
    }

    public static async Task Until(
        string what,
        Func<bool> happened,
        TimeSpan? within = null,
        Func<string>? instead = null
    ) => await Until(what, () => Task.FromResult(happened() ? what : null), within, instead);
}
