namespace DivCo.Sweeps.Settings;

/// <summary>The software that computes a trial's steps. A device has a hardware class for each.</summary>
public enum TrialRuntime
{
    /// <summary>libtorch, inside the server.</summary>
    Libtorch,

    /// <summary>The user's PyTorch, in a child. The server needs no libtorch for it.</summary>
    Python,
}
