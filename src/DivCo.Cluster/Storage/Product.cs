using System.Reflection;

namespace DivCo.Cluster.Storage;

internal static class Product
{
    private const int CommitDigits = 10;

    /// <summary>The version and, if it's known, the commit, such as 0.1.0+4f2c81d90b.</summary>
    public static string Build { get; } =
        Shorten(
            typeof(Product).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()!.InformationalVersion
        );

    /// <summary>The version that all servers of a cluster must share, such as 0.1.0+sources.7be01c55d2. Only the program divco has that hash.</summary>
    public static string Version { get; } = AppContext.GetData("DivCo.Version") as string ?? Build.Split('+')[0];

    private static string Shorten(string build) =>
        build.IndexOf('+', StringComparison.Ordinal) is >= 0 and var plus
            ? build[..Math.Min(build.Length, plus + 1 + CommitDigits)]
            : build;
}
