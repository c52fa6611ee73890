namespace DivCo.Platform;

/// <summary>The time limits of a server's shutdown, in the order of its phases. A shutdown usually takes a second or two.</summary>
public static class ServerShutdown
{
    /// <summary>Time for trials to take over the states of the server's workers. After that, the workers save their states themselves.</summary>
    public static readonly TimeSpan Handover = TimeSpan.FromSeconds(5);

    /// <summary>Time for a worker to finish its step and write a checkpoint.</summary>
    public static readonly TimeSpan Save = TimeSpan.FromMinutes(5);

    /// <summary>Time to close connections and leave the cluster.</summary>
    public static readonly TimeSpan Leave = TimeSpan.FromSeconds(15);

    /// <summary>A supervisor that kills a server earlier than this after SIGTERM may lose trained steps.</summary>
    public static TimeSpan Longest => Handover + Save + Leave;
}
