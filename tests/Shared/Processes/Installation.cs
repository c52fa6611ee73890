using System.Reflection;

namespace DivCo.Tests;

/// <summary>Folder with divco, as the build creates it.</summary>
internal static class Installation
{
    public static string Divco => Find("divco");

    /// <summary>The arguments with which divco is a server itself, without a supervisor.</summary>
    public static string[] Serve => ["serve", "--no-restart"];

    public static string Benchmarks => Fact("Benchmarks");

    public static string Repository => Fact("RepositoryFolder");

    public static string Find(string program)
    {
        var path = Path.Combine(Fact("InstallationFolder"), program);
        return File.Exists(path)
            ? path
            : throw new FileNotFoundException($"'{path}' is missing. Build src/DivCo.Cli first.", path);
    }

    private static string Fact(string key) =>
        typeof(Installation)
            .Assembly.GetCustomAttributes<AssemblyMetadataAttribute>()
            .Single(fact => fact.Key == key)
            .Value!;
}
