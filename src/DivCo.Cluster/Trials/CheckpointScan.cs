using DivCo.Engine.Checkpoints;
using DivCo.Formats;

namespace DivCo.Cluster.Trials;

/// <param name="Reason">Text that follows the name in a message.</param>
internal sealed record UnusableCheckpoint(string Name, CheckpointFault Fault, string Reason);

/// <summary>Reader of one trial's checkpoint folder. A waiting trial asks every second, so the bytes are only verified again after a change.</summary>
/// <remarks>The reader leaves some checkpoints to the workers: see <see cref="CheckpointEntry.IsVerifiedByLoading"/>.</remarks>
internal sealed class CheckpointScan(TrialFolders folders, TimeProvider time, SweepClaim? claim = null)
{
    private readonly CheckpointFolder _folder = new(folders.Checkpoints, time);
    private (string Key, FoundCheckpoints Found)? _last;

    /// <summary>The <see cref="FoundCheckpoints.Warning"/> of the last scan.</summary>
    public string Warning => _last?.Found.Warning ?? "";

    /// <exception cref="IOException">The folder can't be listed.</exception>
    public FoundCheckpoints Read(TrialState state)
    {
        if (claim?.Check() is { IsOwn: false } lost)
        {
            return FoundCheckpoints.CreateUnavailable(lost.Reason);
        }

        var order = state.Order!;
        var names = _folder.ListNames();
        var key = $"{order.TrialHash} {order.Run} {state.Quorum.Epoch} {string.Join(' ', names)}";
        if (_last is not { } last || last.Key != key || last.Found.Unusable.Any(IsTemporary))
        {
            // A trial that has its last checkpoint only runs to repair it.
            var known = state.GetKnownCheckpoints();
            var next = state.Quorum.Phase == QuorumPhase.Halting ? state.Quorum.Epoch : state.Quorum.Epoch + 1;
            var found = FoundCheckpoints.Read(names, known, name =>
                CheckpointEntry.From(
                    known.Any(entry =>
                        entry.Name == name && entry.Step < order.Trial.Steps && entry.IsVerifiedByLoading(next)
                    )
                        ? _folder.Find(name, order.TrialHash)
                        : _folder.FindIntact(name, order.TrialHash)
                )
            );
            _last = (key, found);
        }

        return _last.Value.Found;

        static bool IsTemporary(UnusableCheckpoint one) => one.Fault == CheckpointFault.Storage;
    }
}
