namespace DivCo.Cluster.Sweeps;

/// <summary>
/// The timer that wakes a sweep's grain every second while there is something to do.
/// After a crash, an Orleans reminder activates the grain again on another silo.
/// </summary>
/// <param name="onBeat">Called every second too, but even while the grain waits for something else.</param>
internal sealed class SweepTimer(Grain grain, Func<Task> onWake, Func<Task> onBeat)
{
    private const string Reminder = "advance";

    /// <summary>Interval of the reminder. If a silo dies, its sweeps continue on another silo after this time at the latest.</summary>
    private static readonly TimeSpan _afterCrash = TimeSpan.FromSeconds(10);

    private static readonly TimeSpan _period = TimeSpan.FromSeconds(1);

    private IGrainTimer? _timer;
    private IGrainTimer? _heartbeat;
    private IGrainReminder? _reminder;

    /// <summary>Registers the reminder, unless this activation has done so already.</summary>
    public async Task RegisterReminder() =>
        _reminder ??= await grain.RegisterOrUpdateReminder(Reminder, _afterCrash, _afterCrash);

    public void Start()
    {
        _timer ??= grain.RegisterGrainTimer(onWake, new(TimeSpan.Zero, _period) { KeepAlive = true });
        _heartbeat ??= grain.RegisterGrainTimer(onBeat, new(_period, _period) { Interleave = true });
    }

    /// <summary>
    /// Wakes the grain as soon as it has finished its current work. Several calls
    /// in the meantime wake it only once. Does nothing if the timer was stopped.
    /// </summary>
    public void Notify() => _timer?.Change(TimeSpan.Zero, _period);

    /// <summary>Stops the timer and the reminder. Called when the sweep has nothing left to do.</summary>
    public async Task Stop()
    {
        _timer?.Dispose();
        _heartbeat?.Dispose();
        _timer = null;
        _heartbeat = null;
        _reminder = null;
        if (await grain.GetReminder(Reminder) is { } reminder)
        {
            await grain.UnregisterReminder(reminder);
        }
    }
}
