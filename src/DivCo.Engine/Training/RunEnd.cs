namespace DivCo.Engine.Training;

/// <summary>The ways in which a run can end after a step.</summary>
public enum RunEnd
{
    /// <summary>The run goes on.</summary>
    None,

    /// <summary>A stop or a pause. It only saves the state, so that it's quick, and no result depends on its moment.</summary>
    Stop,

    /// <summary>The trial's last step, or its time limit. The trial is ranked here, so the state is measured.</summary>
    Close,
}
