using DivCo.Engine.Training;

namespace DivCo.Loops;

/// <summary>The route that a quorum tries for its gradients, and the pure functions that choose it.</summary>
/// <param name="IsLocal">True if all ranks can reach each other on the loopback address.</param>
/// <param name="Warning">The reason why the quorum doesn't get the route that it wants. Null if it does.</param>
internal sealed record RouteChoice(bool IsDirect, bool IsLocal, string? Warning = null)
{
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
}

/// <summary>One rank's conditions for the direct route.</summary>
/// <param name="Machine">Equal for processes that share their loopback address.</param>
internal sealed record RouteOffer(bool WantsDirect, RouteReach Reach, string Machine);
