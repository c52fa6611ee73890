namespace DivCo.Formats;

/// <summary>The rule for progress that is written line by line: twice a minute, and never the same line twice in a row.</summary>
/// <param name="startsDue">False if the first line waits too, so that short work has none.</param>
public sealed class ProgressClock(TimeProvider time, bool startsDue)
{
    public static readonly TimeSpan Interval = TimeSpan.FromSeconds(30);

    private long? _since = startsDue ? null : time.GetTimestamp();
    private string _last = "";

    /// <summary>Returns true if the caller should write this line now. An empty line is never due.</summary>
    public bool TryTake(string line)
    {
        var isEarly = _since is { } since && time.GetElapsedTime(since) < Interval;
        if (isEarly || line == "" || line == _last)
        {
            return false;
        }

        _since = time.GetTimestamp();
        _last = line;
        return true;
    }
}
