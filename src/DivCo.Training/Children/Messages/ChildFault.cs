namespace DivCo.Training.Children;

/// <summary>The cause of a <see cref="ChildException"/>.</summary>
public enum ChildFault
{
    /// <summary>The step has raised an exception or broken a rule. A new child would do the same.</summary>
    Refused,

    /// <summary>A checkpoint belongs to other tensors than the step has now.</summary>
    Changed,

    /// <summary>The device has run out of memory.</summary>
    Shortage,

    /// <summary>The GPU has failed.</summary>
    Device,

    /// <summary>The child has ended, or either side has broken the protocol.</summary>
    Crash,
}
