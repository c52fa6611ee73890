using System.IO.Enumeration;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Results;

/// <summary>
/// Cache of the space that sweeps take on disk. An open page lists all sweeps every second, and a sweep may have a million files on a network
/// file system. So the cache reads one folder at a time, and rarely reads one again.
/// </summary>
internal sealed class FolderSizes(TimeProvider time)
{
    /// <summary>A size stays valid for this multiple of the time that it took to measure.</summary>
    private const int PauseOfWork = 20;

    private static readonly TimeSpan _patience = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan _leastPause = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan _pauseWithoutChange = TimeSpan.FromMinutes(10);

    private readonly Lock _gate = new();
    private readonly Dictionary<string, Entry> _entries = [];
    private Task _measuring = Task.CompletedTask;

    public static FolderSizes Shared { get; } = new(TimeProvider.System);

    /// <summary>Sets the sizes of sweeps. If measuring takes long, a sweep gets its earlier size or none, and a later call gets the new one.</summary>
    public async Task AddTo(IReadOnlyCollection<Sweep> sweeps, ResultsLayout layout)
    {
        var entries = sweeps.Select(sweep => Refresh(layout.GetSweep(sweep.Id).Root, sweep.Status.Revision)).ToList();
        await Task.WhenAll(entries.Select(entry => entry.Measured))
            .WaitAsync(_patience, time)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        foreach (var (sweep, entry) in sweeps.Zip(entries))
        {
            if (entry.Last?.Bytes is { } bytes)
            {
                sweep.Status.DiskBytes = bytes;
            }
        }
    }

    /// <summary>Adds up the files in a folder, without following links. Null if the folder can't be read.</summary>
    private static long? CountBytes(string folder)
    {
        var options = new EnumerationOptions
        {
            RecurseSubdirectories = true,
            AttributesToSkip = FileAttributes.ReparsePoint,
        };
        try
        {
            return new FileSystemEnumerable<long>(
                folder,
                (ref entry) => entry.IsDirectory ? 0 : entry.Length,
                options
            ).Sum();
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private Entry Refresh(string folder, ulong revision)
    {
        lock (_gate)
        {
            if (!_entries.TryGetValue(folder, out var entry))
            {
                _entries[folder] = entry = new Entry();
            }

            if (entry.Measured.IsCompleted && IsOutdated(entry.Last, revision))
            {
                _measuring = _measuring.ContinueWith(
                    _ => entry.Last = Measure(folder, revision),
                    TaskScheduler.Default
                );
                entry.Measured = _measuring;
            }

            return entry;
        }
    }

    private bool IsOutdated(Size? size, ulong revision)
    {
        if (size is null)
        {
            return true;
        }

        var age = time.GetElapsedTime(size.MeasuredAt);
        var isUnchanged = size.Revision == revision && size.Bytes is not null;
        return age >= size.Work * PauseOfWork && age >= (isUnchanged ? _pauseWithoutChange : _leastPause);
    }

    private Size Measure(string folder, ulong revision)
    {
        var start = time.GetTimestamp();
        var bytes = CountBytes(folder);
        return new(bytes, revision, time.GetTimestamp(), time.GetElapsedTime(start));
    }

    private sealed record Size(long? Bytes, ulong Revision, long MeasuredAt, TimeSpan Work);

    private sealed class Entry
    {
        public Size? Last { get; set; }

        public Task Measured { get; set; } = Task.CompletedTask;
    }
}
