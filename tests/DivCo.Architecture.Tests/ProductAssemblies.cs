using ArchUnitNET.Loader;
using Assembly = System.Reflection.Assembly;

namespace DivCo.Architecture.Tests;

/// <summary>All compiled projects of the product. All tests share them, because loading takes most of the tests' time.</summary>
internal static class ProductAssemblies
{
    public static readonly Assembly[] All =
    [
        Assembly.Load("DivCo.Api"),
        Assembly.Load("DivCo.Formats"),
        Assembly.Load("DivCo.Platform"),
        Assembly.Load("DivCo.Collectives"),
        Assembly.Load("DivCo.Losses"),
        Assembly.Load("DivCo.Sweeps"),
        Assembly.Load("DivCo.Images"),
        Assembly.Load("DivCo.Engine"),
        Assembly.Load("DivCo.Children"),
        Assembly.Load("DivCo.Tasks"),
        Assembly.Load("DivCo.Loops"),
        Assembly.Load("DivCo.Workers"),
        Assembly.Load("DivCo.Board"),
        Assembly.Load("DivCo.Cluster"),
        Assembly.Load("DivCo.Client"),
        Assembly.Load("DivCo.Submit"),
        Assembly.Load("divco"),
    ];

    private static readonly Lazy<ArchUnitNET.Domain.Architecture> _compiled = new(() =>
        new ArchLoader().LoadAssemblies(All).Build()
    );

    public static ArchUnitNET.Domain.Architecture Compiled => _compiled.Value;
}
