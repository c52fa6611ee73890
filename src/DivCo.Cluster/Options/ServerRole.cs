namespace DivCo.Cluster.Options;

internal enum ServerRole
{
    /// <summary>A silo that also serves the API.</summary>
    All,

    /// <summary>Runs grains, and trains trials if it has devices.</summary>
    Silo,

    /// <summary>Serves only the API, and calls the silos as a client. Gateways can be added and stopped at any time.</summary>
    Gateway,
}
