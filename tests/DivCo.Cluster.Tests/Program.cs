using DivCo.Cluster.Tests;
using DivCo.Cluster.Tests.Server;
using Xunit.MicrosoftTestingPlatform;
using Xunit.Runner.InProc.SystemConsole;

// Crash tests need real processes: they start this program again in one of these roles, instead of as the test runner.
return args switch
{
    [CountingProcess.Role, .. var rest] => CountingProcess.Run(rest),
    [SiloProcess.Role, .. var rest] => await SiloProcess.Run(rest),
    _ when args.Contains("--server") || args.Contains("--internal-msbuild-node") =>
        await TestPlatformTestFramework.RunAsync(args, SelfRegisteredExtensions.AddSelfRegisteredExtensions),
    _ => await ConsoleRunner.Run(args),
};
