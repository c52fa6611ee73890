namespace DivCo.Sweeps.Search;

public enum TrialAction
{
    /// <summary>The trial continues. If it's paused, it's resumed.</summary>
    Continue,

    /// <summary>The trial pauses and frees its devices. It may be resumed later.</summary>
    Pause,

    /// <summary>The trial stops for good.</summary>
    Stop,
}
