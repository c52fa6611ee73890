namespace DivCo.Engine.Training;

/// <summary>The settings of one rank for the route of a Python step's gradients. They don't affect the weights, so they can differ between ranks.</summary>
public sealed record RouteSettings
{
    /// <summary>True to use the direct route, if all other ranks want it too.</summary>
    public bool WantsDirect { get; init; }

    public RouteReach Reach { get; init; } = RouteReach.Machine;

    /// <summary>The time limit for each task of the direct route, such as its proof or one exchange. It starts when all ranks are ready.</summary>
    public TimeSpan Deadline { get; init; } = TimeSpan.FromMinutes(2);

    /// <summary>Called when a new group has proved the direct route.</summary>
    public Action Proved { get; init; } = () => { };

    /// <summary>Called with the cause after a fault of the direct route. Later runs of the trial must not want that route.</summary>
    public Action<string> Failed { get; init; } = _ => { };

    /// <summary>Called on rank 0 with a warning for the user. Must not block.</summary>
    public Action<string> Warning { get; init; } = _ => { };
}
