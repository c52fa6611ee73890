namespace DivCo.Platform;

/// <summary>Waits for a task that goes on afterwards.</summary>
public static class TaskWaits
{
    /// <summary>Waits until a task has ended in any way, and returns false if the limit comes first. Never throws.</summary>
    public static async Task<bool> EndsWithin(this Task task, TimeSpan limit, TimeProvider? time = null)
    {
        await task.WaitAsync(limit, time ?? TimeProvider.System).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return task.IsCompleted;
    }
}
