using Microsoft.Win32.SafeHandles;

namespace DivCo.Children;

/// <summary>
/// The messages of the direct route. A call of its library may never return, so they only start a task, and the server polls.
/// <c>divco/_child/training/exchange/direct_route.py</c> answers them.
/// </summary>
public static class RouteRole
{
    /// <summary>Starts to join the other ranks, with the invitation of rank 0.</summary>
    public sealed record ConnectRoute(string Invitation) : ChildRequest;

    /// <summary>Starts to replace the float32 vector in a file with the total of all ranks.</summary>
    public sealed record ProveRoute(SafeFileHandle File) : ChildRequest;

    /// <summary>Waits for the last task, but only for so long.</summary>
    public sealed record PollRoute(double Seconds) : ChildRequest<RouteTask>;
}

/// <summary>The place of a child in its group.</summary>
/// <param name="Hosts">The IP address of each rank.</param>
/// <param name="MayLeaveMachine">True if any group of this child may span machines. NCCL chooses its network only once.</param>
/// <param name="Order">The order in which the vectors of the ranks are added.</param>
/// <param name="Seconds">The server's deadline for a task.</param>
public sealed record RouteMembership(
    int Rank,
    IReadOnlyList<string> Hosts,
    bool MayLeaveMachine,
    SumOrder Order,
    double Seconds
);

/// <param name="Fault">Null unless the task has failed. It's only done once it has aborted the group.</param>
/// <param name="Invitation">NCCL's secret id or gloo's port, after the first task of rank 0. Otherwise null.</param>
public sealed record RouteTask(bool IsDone, string? Fault, string? Invitation);
