namespace DivCo.Formats;

/// <summary>Upper limits of a single sweep.</summary>
public static class SweepLimits
{
    public const int MaxTrials = 100_000;
    public const int MaxConcurrent = 1_000;

    /// <summary>Maximum number of checkpoints that all trials of a sweep keep together. The sweep's stored record lists each of them.</summary>
    public const int MaxCheckpoints = 500_000;

    /// <summary>Maximum size of a sweep with all its trials, as a message or a file.</summary>
    public const int MaxBytes = 1 << 29;

    public const int MaxHours = 100_000;
    public const int MaxPriority = 1_000;
    public const int MaxWorkers = 1_024;
    public const int MaxParameters = 64;
    public const int MaxValues = 1_000;

    /// <summary>Number of trials that one call may delete, so that the call doesn't time out.</summary>
    public const int MaxDeleted = 100;

    /// <summary>Maximum size of a sweep file, and of the spec.yaml that a submitted spec would give.</summary>
    public const int MaxSpecBytes = 1 << 20;

    public const int MaxNoteLength = 10_000;
    public const int MaxTags = 100;
    public const int MaxTagLength = 100;

    /// <summary>Number of errors that one answer lists.</summary>
    public const int MaxErrors = 20;
}
