using System.Collections.Concurrent;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.Cluster.Results;

/// <summary>One sweep's part of a list. A sweep that can't be read is listed too, so that users can find and delete it.</summary>
/// <param name="Sweep">Null if there is no such sweep.</param>
internal sealed record ListedSweep(Sweep? Sweep, string? Warning = null)
{
    /// <summary>By path. Each remembers its last answer, which takes five seconds to get.</summary>
    private static readonly ConcurrentDictionary<string, Heartbeat> _heartbeats = [];

    /// <summary>Returns the entry of a sweep that can't be read. It counts as failed, unless another build is training it.</summary>
    public static async Task<ListedSweep> CreateUnreadable(SweepFolder folder, string reason)
    {
        var isTraining = await _heartbeats.GetOrAdd(folder.Decisions, path => new(path, TimeProvider.System)).IsAlive();
        var status = new SweepStatus
        {
            State = isTraining ? State.Running : State.Failed,
            IsUnreadable = true,
            Reason = reason,
            Results = folder.Root,
            Counts = new(),
        };
        if (SweepFiles.FindSubmitter(folder, caller: default).Name is { } owner)
        {
            status.SubmittedBy = owner;
        }

        var sweep = new Sweep
        {
            Id = folder.Id,
            Spec = new(),
            Status = status,
        };
        return new(sweep, $"{folder.Id} is unreadable: {reason}");
    }
}
