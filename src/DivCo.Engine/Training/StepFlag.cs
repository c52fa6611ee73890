namespace DivCo.Engine.Training;

/// <summary>A flag that shows whether a run is in a step. The training thread sets it, and any thread may read it.</summary>
public sealed class StepFlag
{
    private volatile bool _isInStep;

    /// <summary>False between two steps, where the run may be saving a checkpoint.</summary>
    public bool IsInStep => _isInStep;

    public void BeginStep() => _isInStep = true;

    public void EndStep() => _isInStep = false;
}
