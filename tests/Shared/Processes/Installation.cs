using System.Reflection;

namespace DivCo.Tests;

/// <summary>The divco that tests start: the one that the build creates, or a release for the long tests.</summary>
internal static class Installation
{
    public static string Divco => Find("divco");

    /// <summary>The arguments with which divco is a server itself, without a supervisor.</summary>
    public static string[] Serve => ["serve", "--no-restart"];

    public static string Benchmarks => Fact("Benchmarks");

    public static string Repository => Fact("RepositoryFolder");

    /// <summary>The folder with the Python package that starts <see cref="Divco"/>.</summary>
    public static string PythonPath => Release ?? Path.Combine(Repository, "src/python");

    /// <summary>
    /// The folder in which tests/run has laid out a release as the wheel does, or null. Only long tests use it, so that
    /// the others test the same program in each mode of tests/run.
    /// </summary>
    private static string? Release => IsLongTest ? Environment.GetEnvironmentVariable("DIVCO_TEST_RELEASE") : null;

    private static bool IsLongTest =>
        TestContext.Current.Test?.Traits.GetValueOrDefault("speed")?.Any(speed => speed is "long" or "release") == true;

    public static string Find(string program)
    {
        var folder = Release is { } release ? Path.Combine(release, "divco/program") : Fact("InstallationFolder");
        var path = Path.Combine(folder, program);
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
