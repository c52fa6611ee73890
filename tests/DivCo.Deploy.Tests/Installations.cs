namespace DivCo.Deploy.Tests;

/// <summary>
/// The tests that install the product somewhere. They run one after the other: each keeps
/// two cores busy, and Kubernetes and Slurm give up on processes that get no time.
/// </summary>
[CollectionDefinition(nameof(Installations))]
public sealed class Installations;
