namespace DivCo.Cluster.Trials;

/// <summary>
/// Limits how often a trial notifies its sweep of a checkpoint. Each notification costs a stored decision, and a loop may validate a hundred times
/// per second. The sweep finds the other checkpoints when it polls its trials.
/// </summary>
internal sealed class NotificationPace(TimeProvider time)
{
    private const int Unlimited = 50;
    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    private int _count;
    private long _last;

    /// <summary>Returns true if the trial may notify its sweep now, and counts that.</summary>
    public bool TryTake()
    {
        if (_count >= Unlimited && time.GetElapsedTime(_last) < _pause)
        {
            return false;
        }

        _count++;
        _last = time.GetTimestamp();
        return true;
    }
}
