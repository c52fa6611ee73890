using Microsoft.Win32.SafeHandles;

namespace DivCo.Training.Children;

/// <summary>
/// The messages of the direct route. A call of its library may never return, so they only start a task, and the server polls.
/// <c>divco/_child/training/direct_route.py</c> answers them.
/// </summary>
internal static class RouteRole
{
    /// <summary>Starts to join the other ranks, at the port of rank 0.</summary>
    public sealed record ConnectRoute(int Port) : ChildRequest;

    /// <summary>Starts to replace the first of the vectors in a file with the total of all ranks.</summary>
    /// <param name="Length">Number of elements in a vector.</param>
    public sealed record ProveRoute(SafeFileHandle File, int Length) : ChildRequest;

    /// <summary>Waits for the last task, but only for so long.</summary>
    public sealed record PollRoute(double Seconds) : ChildRequest<RouteTask>;
}

/// <summary>The place of a child in its group.</summary>
/// <param name="Hosts">The IP address of each rank.</param>
/// <param name="IsLocal">True if all ranks are on this machine.</param>
/// <param name="Counts">The number of sums that each rank has.</param>
/// <param name="Order">The order of the additions. The sums are numbered through, beginning with those of rank 0.</param>
/// <param name="Seconds">The time after which the library gives up a call.</param>
internal sealed record RouteMembership(
    int Rank,
    IReadOnlyList<string> Hosts,
    bool IsLocal,
    IReadOnlyList<int> Counts,
    SumOrder Order,
    double Seconds
);

/// <param name="Fault">Null unless the task has failed.</param>
/// <param name="Port">The port at which the ranks meet, after the first task of rank 0. Otherwise 0.</param>
internal sealed record RouteTask(bool IsDone, string? Fault, int Port);
