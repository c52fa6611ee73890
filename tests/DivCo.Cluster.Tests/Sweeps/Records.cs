using DivCo.Cluster.Storage;
using DivCo.Cluster.Sweeps;
using Microsoft.Extensions.Logging.Abstractions;

namespace DivCo.Cluster.Tests.Sweeps;

/// <summary>Records of the sweep "s", usable without a silo.</summary>
internal static class Records
{
    public static FolderJournal Journal(string folder) => new(new FolderStore(folder));

    /// <param name="folder">The sweep's folder.</param>
    public static async Task<SweepRecord> Open(IJournal journal, string folder, LiveTrials? live = null)
    {
        Directory.CreateDirectory(folder);
        var record = new SweepRecord("s", journal, folder, NullLogger.Instance, (turn, trials) =>
            live?.BumpRevision(turn, trials)
        );
        await record.Open();
        return record;
    }
}
