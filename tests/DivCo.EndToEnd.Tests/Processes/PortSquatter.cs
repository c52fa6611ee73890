namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>
/// A process of another user that takes the loopback port of a server that
/// has exited. Any user can do that. The process reports what it receives.
/// </summary>
internal static class PortSquatter
{
    private const string Listener = """
        use IO::Socket::INET; $| = 1;
        my $port = IO::Socket::INET->new(Listen => 5, LocalAddr => '127.0.0.1') or die;
        print 'port ', $port->sockport, "\n";
        while (my $caller = $port->accept) { sysread $caller, my $said, 9999; print 'heard ', length $said, "\n"; }
        """;

    public static async Task<(DivcoProcess Process, string Address)> Listen(Scenario scenario)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "a process of another user needs root");
        var process = scenario.Start(
            "stranger",
            "setpriv",
            ["--reuid", "65534", "--regid", "65534", "--clear-groups", "perl", "-e", Listener]
        );
        return (process, $"http://127.0.0.1:{(await process.WaitForLine("port ")).Split(' ')[1]}");
    }
}
