using System.Globalization;

namespace DivCo.Tests;

/// <summary>The warm processes that run divco's calls under tests/hosts/run.</summary>
internal static class Hosts
{
    /// <summary>
    /// The variable with which no host runs a call, if the test has <c>[Trait("processes", "own")]</c>. That's for tests that look at a process
    /// itself, such as at its parent, its memory or its start.
    /// </summary>
    public static Dictionary<string, string> ListVariables() =>
        TestContext.Current.Test?.Traits.ContainsKey("processes") == true ? new() { ["TEST_OWN_PROCESS"] = "1" } : [];

    /// <summary>Returns the id of the host that runs a process's call. Null if the process runs it itself, or if the call has ended.</summary>
    public static int? Find(int process) =>
        Environment.GetEnvironmentVariable("TEST_HOSTS") is { } folder
        && new FileInfo(Path.Combine(folder, $"{process}")).LinkTarget is { } host
            ? int.Parse(host, CultureInfo.InvariantCulture)
            : null;
}
