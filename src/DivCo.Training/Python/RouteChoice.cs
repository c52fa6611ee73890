using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The route that a quorum tries for its gradients, and the pure functions that choose it.</summary>
/// <param name="IsLocal">True if all ranks can reach each other on the loopback address.</param>
/// <param name="Remark">The reason why the quorum doesn't get the route that it wants. Null if it does.</param>
internal sealed record RouteChoice(bool IsDirect, bool IsLocal, string? Remark = null)
{
    private const string Permission =
        "start every server with --allow-direct-route, or with DIVCO_SERVER_ALLOW_DIRECT_ROUTE=true";

    /// <summary>A shorter loss isn't worth a remark, and may come from the first steps alone.</summary>
    private static readonly TimeSpan _leastLoss = TimeSpan.FromSeconds(20);

    public static RouteChoice Choose(IReadOnlyList<RouteOffer> offers)
    {
        var isLocal = offers.DistinctBy(offer => offer.Machine).Count() == 1;
        if (!offers.All(offer => offer.WantsDirect))
        {
            return new(IsDirect: false, isLocal);
        }

        if (isLocal || offers.All(offer => offer.MayLeaveMachine))
        {
            return new(IsDirect: true, isLocal);
        }

        return new(
            IsDirect: false,
            isLocal,
            $"sends its gradients over gRPC between machines, because the direct route has no TLS; if you trust the network, {Permission}"
        );
    }

    /// <summary>Returns a remark that names the direct route. Null unless gRPC has taken much of the time.</summary>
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
internal sealed record RouteOffer(bool WantsDirect, bool MayLeaveMachine, string Machine);
