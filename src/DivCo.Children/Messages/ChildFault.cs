namespace DivCo.Children;

/// <summary>The cause of a <see cref="ChildException"/>.</summary>
public enum ChildFault
{
    /// <summary>The step has broken a rule. A new child would do the same.</summary>
    Refused,

    /// <summary>The user's code has raised an exception.</summary>
    Raised,

    /// <summary>A loader has died, or a <see cref="ChildMonitor"/> has interrupted the user's code.</summary>
    Interrupted,

    /// <summary>A checkpoint belongs to other tensors than the step has now.</summary>
    Changed,

    /// <summary>The device has run out of memory.</summary>
    OutOfMemory,

    /// <summary>The GPU no longer computes in the child.</summary>
    Device,

    /// <summary>The child has ended, or either side has broken the protocol.</summary>
    Crash,
}
