using DivCo.Formats;

namespace DivCo.Cluster.Results;

/// <summary>
/// The sign that a cluster trains a sweep: its coordinator touches decisions.jsonl every second, and a run its note. Other machines watch
/// the file's time change. Locks wouldn't work on every shared file system, and the clocks of machines needn't agree.
/// </summary>
internal sealed class Heartbeat(string path, TimeProvider time)
{
    /// <summary>Number of looks, five seconds in all, after which an untouched file shows that nobody trains the sweep.</summary>
    private const int Looks = 20;

    private static readonly TimeSpan _period = TimeSpan.FromMilliseconds(250);

    /// <summary>Largest difference between the clocks of two machines that <see cref="IsAlive"/> allows for. Slurm needs them closer.</summary>
    private static readonly TimeSpan _skew = TimeSpan.FromMinutes(10);

    private volatile Observation? _last;

    public void Touch() => FileTime.Touch(path);

    /// <summary>Watches the file for five seconds, and returns true as soon as somebody touches it.</summary>
    public async Task<bool> Listen()
    {
        var first = ReadTime();
        for (var look = 0; look < Looks && first is not null; look++)
        {
            await Task.Delay(_period, time);
            if (ReadTime() is { } now && now != first)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Like <see cref="Listen"/>, but answers at once if the file is old, or if an earlier answer still holds. Only use it to show a sweep.</summary>
    public async Task<bool> IsAlive()
    {
        if (ReadTime() is not { } touched || time.GetUtcNow().UtcDateTime - touched > _skew)
        {
            return false;
        }

        if (_last is { IsAlive: false } silent && silent.Touched == touched)
        {
            return false;
        }

        if (_last is { IsAlive: true } heard && time.GetElapsedTime(heard.At) < Looks * _period)
        {
            return true;
        }

        var isAlive = await Listen();
        _last = new Observation(isAlive, touched, time.GetTimestamp());
        return isAlive;
    }

    /// <returns>Null if the file can't be read.</returns>
    private DateTime? ReadTime()
    {
        try
        {
            // Opening makes NFS fetch the time again.
            using var file = File.OpenHandle(FolderBounds.RequireRegular(path), share: FileShare.ReadWrite);
            return File.GetLastWriteTimeUtc(file);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private sealed record Observation(bool IsAlive, DateTime Touched, long At);
}
