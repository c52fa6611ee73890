using DivCo.Training.Loop;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The route that a quorum tries for its gradients, and the pure functions that choose it.</summary>
/// <param name="IsLocal">True if all ranks can reach each other on the loopback address.</param>
/// <param name="Warning">The reason why the quorum doesn't get the route that it wants. Null if it does.</param>
internal sealed record RouteChoice(bool IsDirect, bool IsLocal, string? Warning = null)
{
    /// <summary>A shorter loss may come from the first steps alone. A longer one would come too late for a growing trial, which drops a slower size after 10 s.</summary>
    private static readonly TimeSpan _leastLoss = TimeSpan.FromSeconds(4);

    public static RouteChoice Choose(IReadOnlyList<RouteOffer> offers)
    {
        var isLocal = offers.DistinctBy(offer => offer.Machine).Count() == 1;
        if (!offers.All(offer => offer.WantsDirect))
        {
            return new(IsDirect: false, isLocal);
        }

        var warning = (isLocal, offers.Min(offer => offer.Reach)) switch
        {
            (true, RouteReach.Off) =>
                "sends its gradients through the host's memory and gRPC, because a server has --direct-route off",
            (false, RouteReach.Off or RouteReach.Machine) =>
                "sends its gradients over gRPC between machines, because the direct route has no TLS; if you trust the network, "
                    + "start every server with --direct-route network, or with DIVCO_SERVER_DIRECT_ROUTE=network",
            (true, RouteReach.Machine) or (_, RouteReach.Network) => null,
        };
        return new(IsDirect: warning is null, isLocal, warning);
    }

    /// <summary>Returns a warning that names the direct route. Null unless gRPC has taken much of the time.</summary>
    /// <param name="exchange">The time in which the ranks have added up gradients, without their waits for the slowest one.</param>
    /// <param name="whole">The time of the same updates.</param>
    public static string? Advise(TimeSpan exchange, TimeSpan whole) =>
        exchange >= _leastLoss && exchange > whole / 5
            ? "spends over a fifth of its updates' time on the exchange of gradients; "
                + $"resources: {{route: {SweepSpecRules.DirectRoute}}} may be faster, and gives the same weights"
            : null;
}

/// <summary>One rank's conditions for the direct route.</summary>
/// <param name="Machine">Equal for processes that share their loopback address.</param>
internal sealed record RouteOffer(bool WantsDirect, RouteReach Reach, string Machine);
