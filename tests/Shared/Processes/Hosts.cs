using System.Globalization;

namespace DivCo.Tests;

/// <summary>The warm processes that run divco's calls under tests/hosts/run.</summary>
internal static class Hosts
{
    /// <summary>With this variable, a call runs in the process that was started for it.</summary>
    public const string OwnProcess = "TEST_OWN_PROCESS";

    /// <summary>Returns the id of the host that runs a process's call. Null if the process runs it itself, or if the call has ended.</summary>
    public static int? Find(int process) =>
        Environment.GetEnvironmentVariable("TEST_HOSTS") is { } folder
        && new FileInfo(Path.Combine(folder, $"{process}")).LinkTarget is { } host
            ? int.Parse(host, CultureInfo.InvariantCulture)
            : null;
}
