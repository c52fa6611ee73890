using System.Net.Sockets;
using System.Reflection;
using System.Text.Json;
using DivCo.Children;

namespace DivCo.TestHost;

/// <summary>Runs divco's <c>Main</c> again and again, so that .NET compiles each method only once.</summary>
internal static class Host
{
    private const int MaxPacketBytes = 1 << 18;

    /// <summary>Runs the pool's calls one after another, until it ends.</summary>
    public static void Serve()
    {
        using var pool = new Socket(new SafeSocketHandle(StandardStreams.TakeInput(), ownsHandle: true));
        var main = Assembly.GetEntryAssembly()!.EntryPoint!;
        var leftovers = new Leftovers();
        var packet = new byte[MaxPacketBytes];
        while (pool.Receive(packet) is > 0 and var length)
        {
            var call = JsonSerializer.Deserialize<Call>(packet.AsSpan(0, length), JsonSerializerOptions.Web)!;
            _ = pool.Poll(Timeout.InfiniteTimeSpan, SelectMode.SelectRead);
            var files = ChildSocket.ReceiveFiles(pool);
            using var report = new Socket(new SafeSocketHandle(files[^1], ownsHandle: true));
            int code;
            using (new StandardStreams(files[..^1]))
            {
                Enter(call);
                Send(report, new { process = Environment.ProcessId });
                code = (int)main.Invoke(null, BindingFlags.DoNotWrapExceptions, null, [call.Arguments], null)!;
                ForkServer.EndAll();
            }

            Environment.CurrentDirectory = "/";
            Send(report, new { code, leftover = leftovers.Find() });
        }
    }

    private static void Enter(Call call)
    {
        Environment.CurrentDirectory = call.Folder;
        foreach (string name in Environment.GetEnvironmentVariables().Keys)
        {
            Environment.SetEnvironmentVariable(name, null);
        }

        foreach (var (name, value) in call.Variables)
        {
            Environment.SetEnvironmentVariable(name, value);
        }
    }

    private static void Send(Socket report, object message) =>
        report.Send(JsonSerializer.SerializeToUtf8Bytes(message));

    private sealed record Call(string[] Arguments, string Folder, Dictionary<string, string> Variables);
}
