namespace DivCo.Training.Loop;

/// <summary>
/// A measurement of how long the steps of one run take, without the checkpoints between them. The training thread feeds it, and any thread may read it.
/// </summary>
/// <remarks>
/// A GPU computes behind its host, so single steps can't be timed. The timer takes laps of several steps, which end when the host has waited for the device.
/// </remarks>
public sealed class StepTimer
{
    private const int FewestLaps = 2,
        MostLaps = 64;

    private static readonly TimeSpan _shortestLap = TimeSpan.FromMilliseconds(250);

    /// <summary>The mean time of a step in each of the latest laps.</summary>
    private readonly Queue<TimeSpan> _laps = [];
    private readonly Lock _gate = new();
    private volatile bool _isInStep;
    private bool _isWarm;
    private TimeSpan _measured;
    private TimeSpan _lapTime;
    private int _lapSteps;

    /// <summary>False between two steps, where the run may be saving a checkpoint.</summary>
    public bool IsInStep => _isInStep;

    /// <summary>Returns the usual time of a step, and for how long it was measured. Null if there are too few laps.</summary>
    public (TimeSpan Step, TimeSpan Measured)? Read()
    {
        lock (_gate)
        {
            // Compilers, audits and samples in the background only ever add time, so take the lower quartile.
            return _laps.Count < FewestLaps ? null : (_laps.Order().ElementAt(_laps.Count / 4), _measured);
        }
    }

    public void BeginStep() => _isInStep = true;

    /// <param name="isRead">True if the device has finished all steps so far.</param>
    public void EndStep(TimeSpan elapsed, bool isRead)
    {
        _isInStep = false;
        _lapTime += elapsed;
        _lapSteps++;
        if (!isRead || _lapTime < _shortestLap)
        {
            return;
        }

        // In the first lap, the workers connect, choose kernels and capture graphs.
        if (_isWarm)
        {
            KeepLap();
        }

        _isWarm = true;
        _lapTime = TimeSpan.Zero;
        _lapSteps = 0;
    }

    private void KeepLap()
    {
        lock (_gate)
        {
            _measured += _lapTime;
            _laps.Enqueue(_lapTime / _lapSteps);
            if (_laps.Count > MostLaps)
            {
                _laps.Dequeue();
            }
        }
    }
}
