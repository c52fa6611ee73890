using System.Diagnostics;

namespace DivCo.EndToEnd.Tests.Processes;

/// <summary>
/// Test network of Linux network namespaces, connected by a bridge. Processes in it have real connections, which tests can cut or slow down.
/// </summary>
internal sealed class Network : IDisposable
{
    public const string Ip = "ip";

    private const int MaxNetworks = 200;

    private readonly List<NetworkNode> _nodes = [];
    private readonly int _number;

    /// <exception cref="InvalidOperationException">
    /// The kernel refused to create the network. The message contains the output of <c>ip</c>.
    /// </exception>
    public Network()
    {
        // The whole machine shares the names of network interfaces, so take the first free name.
        var refusal = "";
        _number = Enumerable
            .Range(1, MaxNetworks)
            .FirstOrDefault(number => (refusal = TryRun(Ip, ["link", "add", Bridge(number), "type", "bridge"])) == "");
        if (_number == 0)
        {
            throw new InvalidOperationException(refusal);
        }

        RunIp("address", "add", $"{AddressOf(1)}/24", "dev", Bridge(_number));
        RunIp("link", "set", Bridge(_number), "up");
    }

    /// <summary>The address at which the nodes reach the test's own processes.</summary>
    public string HostAddress => AddressOf(1);

    /// <summary>Returns the reason why this machine can't create a network. Null if it can.</summary>
    public static string? FindSkipReason()
    {
        if (!Environment.IsPrivilegedProcess)
        {
            return "network namespaces need root";
        }

        try
        {
            using var network = new Network();
            network.Node("probe");
            return null;
        }
        catch (Exception refusal) when (refusal is InvalidOperationException or System.ComponentModel.Win32Exception)
        {
            return $"network namespaces cannot be made here: {refusal.Message}";
        }
    }

    public NetworkNode Node(string name)
    {
        var node = new NetworkNode(
            Bridge(_number),
            $"divco{_number}-{name}",
            $"divco{_number}-{_nodes.Count}",
            AddressOf(_nodes.Count + 2)
        );
        _nodes.Add(node);
        node.Create();
        return node;
    }

    /// <summary>Deletes the network. A namespace exists until its last process has exited, but all names can be reused immediately.</summary>
    public void Dispose()
    {
        _nodes.ForEach(node => TryRun(Ip, ["link", "delete", node.Cable]));
        _nodes.ForEach(node => TryRun(Ip, ["netns", "delete", node.Namespace]));
        TryRun(Ip, ["link", "delete", Bridge(_number)]);
    }

    internal static void RunIp(params string[] arguments) => Run(Ip, arguments);

    internal static void Run(string program, params string[] arguments)
    {
        if (TryRun(program, arguments) is { Length: > 0 } refusal)
        {
            throw new InvalidOperationException(refusal);
        }
    }

    /// <returns>The error message. Empty if the command succeeded.</returns>
    private static string TryRun(string program, string[] arguments)
    {
        using var process = Process.Start(new ProcessStartInfo(program, arguments) { RedirectStandardError = true })!;
        var stderr = process.StandardError.ReadToEnd().Trim();
        process.WaitForExit();
        return process.ExitCode == 0
            ? ""
            : $"{program} {string.Join(' ', arguments)}: {stderr} (exit code {process.ExitCode})";
    }

    private static string Bridge(int number) => $"divco{number}";

    private string AddressOf(int host) => $"10.213.{_number}.{host}";
}
