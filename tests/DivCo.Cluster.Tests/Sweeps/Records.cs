using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Records of the sweep "s", usable without a silo.</summary>
internal static class Records
{
    public static FolderJournal Journal(string folder) => new(new FolderStore(folder));

    /// <param name="folder">The sweep's folder.</param>
    /// <param name="meanwhile">Runs instead of each wait of the record.</param>
    public static async Task<SweepRecord> Open(
        IJournal journal,
        string folder,
        LiveTrials? live = null,
        Func<Task>? meanwhile = null,
        string? cluster = null
    )
    {
        var record = new SweepRecord(
            "s",
            journal,
            new(folder),
            cluster,
            new TimeWithoutWaits(meanwhile),
            NullLogger.Instance,
            (turn, trials) => live?.BumpRevision(turn, trials)
        );
        await record.Open();
        return record;
    }

    /// <summary>Copies a folder as <c>cp -r FROM/. TO</c> does.</summary>
    public static void Copy(string from, string to)
    {
        foreach (var file in Directory.GetFiles(from, "*", SearchOption.AllDirectories))
        {
            var copy = Path.Combine(to, Path.GetRelativePath(from, file));
            Directory.CreateDirectory(Path.GetDirectoryName(copy)!);
            File.Copy(file, copy, overwrite: true);
        }
    }

    private sealed class TimeWithoutWaits(Func<Task>? meanwhile) : TimeProvider
    {
        public override ITimer CreateTimer(TimerCallback callback, object? state, TimeSpan dueTime, TimeSpan period)
        {
            return base.CreateTimer(_ => _ = Fire(), null, TimeSpan.Zero, period);

            async Task Fire()
            {
                if (meanwhile is not null)
                {
                    await meanwhile();
                    await Task.Delay(1); // the times of files only advance every few milliseconds
                }

                callback(state);
            }
        }
    }
}
