using System.Net;

namespace DivCo.Cluster.Storage;

/// <summary>A silo's identity and endpoints.</summary>
internal sealed record ClusteringOptions
{
    /// <summary>The silo's name, unique in the cluster. Device ids start with this name.</summary>
    public required string SiloName { get; init; }

    /// <summary>True for a control silo, which runs the grains that lead sweeps and trials.</summary>
    public bool IsControl { get; init; }

    /// <summary>True if other silos must not run these grains, even while there is no control silo.</summary>
    public bool NeedsControl { get; init; }

    public IPAddress Listen { get; init; } = IPAddress.Loopback;

    /// <summary>The address that other processes connect to.</summary>
    public IPAddress Advertise { get; init; } = IPAddress.Loopback;

    /// <summary>TCP port for other silos.</summary>
    public required int SiloPort { get; init; }

    /// <summary>TCP port for Orleans clients.</summary>
    public required int GatewayPort { get; init; }

    /// <summary>Silos with the same id form one cluster.</summary>
    public string ClusterId { get; init; } = "divco";

    /// <summary>The product's version. All silos of a cluster must have the same version.</summary>
    public string Version { get; init; } = Product.Version;
}
