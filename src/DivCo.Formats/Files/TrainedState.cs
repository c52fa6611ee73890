namespace DivCo.Formats;

/// <summary>The place of a checkpoint among those of its trial.</summary>
/// <param name="IsInexact">True if the training has moved to another hardware class, or has failed a proof, on its way here.</param>
public sealed record TrainedState(int Step, uint Epoch, string HardwareClass, bool IsInexact)
{
    /// <summary>Returns true if this state has at least the other one's steps, and doesn't come from a stale worker.</summary>
    internal bool IsAfter(TrainedState other) =>
        Step >= other.Step && Epoch >= other.Epoch && (Step, Epoch) != (other.Step, other.Epoch);

    internal bool Continues(TrainedState other) => IsInexact || HardwareClass == other.HardwareClass;
}
