using System.Diagnostics.CodeAnalysis;
using DivCo.TestHost;

/// <summary>.NET calls this before <c>Main</c>, if DOTNET_STARTUP_HOOKS names this library.</summary>
[SuppressMessage("Design", "CA1050", Justification = ".NET looks for this class outside all namespaces.")]
internal static class StartupHook
{
    public static void Initialize()
    {
        Host.Serve();
        Environment.Exit(0);
    }
}
