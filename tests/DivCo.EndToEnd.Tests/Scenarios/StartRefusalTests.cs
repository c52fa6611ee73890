using System.Net;
using System.Net.Sockets;
using DivCo.EndToEnd.Tests.Processes;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>
/// Tests of servers that can't start with their settings. Each must give the reason in one line, exit with code 2, and leave no files.
/// </summary>
public sealed class StartRefusalTests
{
    [Fact]
    public async Task A_Redis_that_cannot_be_used_is_named_with_the_reason()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario, "--requirepass", "correct");
        var old = new AgedRedis(redis.Endpoints);
        await using (old)
        {
            var password = scenario.Write("password", "correct");
            await MustRefuse(
                scenario,
                redis.Endpoints,
                scenario.Write("wrong", "wrong"),
                $"--redis: {redis.Endpoints} rejected this user",
                "--redis-password-file"
            );
            await MustRefuse(
                scenario,
                old.Endpoints,
                password,
                $"--redis: {old.Endpoints} runs Redis 5.",
                "version 6.0 or newer is required"
            );
        }

        Assert.Empty(scenario.Processes.Servers());
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_server_waits_for_Redis_and_can_be_stopped_meanwhile()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        await redis.Kill();
        string[] records = ["--redis", redis.Endpoints];
        var patient = Start(scenario, "north", records);
        var stopped = Start(scenario, "south", records);
        await Task.WhenAll(patient.WaitForLine(redis.Endpoints), stopped.WaitForLine(redis.Endpoints));

        stopped.Send(Signal.Terminate);
        Assert.True(await stopped.WaitForExit() == 0, $"{stopped}");
        await redis.StartAgain();
        await patient.WaitForLine("north is up");
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_second_silo_of_a_name_is_refused_and_the_first_goes_on()
    {
        Redis.SkipIfMissing();
        await using var scenario = new Scenario();
        var redis = await Redis.Start(scenario);
        string[] records = ["--redis", redis.Endpoints];
        var first = await scenario.Server("north", devices: 0, options: records);
        var second = Start(scenario, "north", records);
        Assert.Equal(2, await second.WaitForExit());
        Assert.Mentions(second.Errors.Text, "--name north:", "already running");
        Assert.Mentions(second.Errors.Text, "another name");
        Assert.Single(second.Errors.Lines, IsError);
        Assert.Single(scenario.Processes.Servers());
        Assert.False(first.Process.HasExited);
        (await scenario.Run("list")).MustSucceed();
    }

    private static async Task MustRefuse(Scenario scenario, string endpoints, string password, params string[] reasons)
    {
        var server = Start(scenario, "north", "--redis", endpoints, "--redis-password-file", password);
        Assert.Equal(2, await server.WaitForExit());
        Assert.All(reasons, reason => Assert.Contains(reason, server.Errors.Text, StringComparison.Ordinal));
        Assert.Single(server.Errors.Lines, IsError);
        TestContext.Current.TestOutputHelper?.WriteLine(server.Errors.Text);
    }

    private static DivcoProcess Start(Scenario scenario, string name, params string[] options) =>
        scenario.Start(
            "server",
            Installation.Divco,
            [
                .. Installation.Serve,
                "--name",
                name,
                "--results",
                scenario.Results,
                "--devices",
                "cpu:0",
                "--api-port",
                "0",
                "--exchange-port",
                "0",
                "--silo-port",
                "0",
                "--gateway-port",
                "0",
                "--admin-port",
                "0",
                .. options,
            ]
        );

    /// <summary>A proxy in front of a real Redis server. It reports an old version number, because Debian has no package of an old version.</summary>
    private sealed class AgedRedis : IAsyncDisposable
    {
        private readonly TcpListener _listener = new(IPAddress.Loopback, 0);
        private readonly CancellationTokenSource _end = new();
        private readonly IPEndPoint _real;
        private readonly Task _accepting;

        public AgedRedis(string real)
        {
            _real = IPEndPoint.Parse(real);
            _listener.Start();
            _accepting = Accept();
        }

        public string Endpoints => $"{_listener.LocalEndpoint}";

        public async ValueTask DisposeAsync()
        {
            await _end.CancelAsync();
            _listener.Dispose();
            await _accepting;
            _end.Dispose();
        }

        private async Task Accept()
        {
            List<Task> carrying = [];
            try
            {
                while (true)
                {
                    var near = await _listener.AcceptTcpClientAsync(_end.Token);
                    var far = new TcpClient();
                    await far.ConnectAsync(_real, _end.Token);
                    carrying.Add(Carry(near, far));
                    carrying.Add(Carry(far, near));
                }
            }
            catch (OperationCanceledException)
            {
                await Task.WhenAll(carrying);
            }
        }

        private async Task Carry(TcpClient from, TcpClient to)
        {
            using var both = from;
            var buffer = new byte[1 << 16];
            try
            {
                int read;
                while ((read = await from.GetStream().ReadAsync(buffer, _end.Token)) > 0)
                {
                    Age(buffer.AsSpan(0, read));
                    await to.GetStream().WriteAsync(buffer.AsMemory(0, read), _end.Token);
                }
            }
            catch (Exception e) when (e is OperationCanceledException or IOException or ObjectDisposedException)
            {
                // Either end has closed its connection, or the test is over.
            }
        }

        private static void Age(Span<byte> bytes)
        {
            foreach (var field in (ReadOnlySpan<byte[]>)["redis_version:"u8.ToArray(), "version\r\n$6\r\n"u8.ToArray()])
            {
                if (bytes.IndexOf(field) is >= 0 and var at && at + field.Length < bytes.Length)
                {
                    bytes[at + field.Length] = (byte)'5';
                }
            }
        }
    }

    /// <summary>On a busy machine, a server also names the slow phases of its start.</summary>
    private static bool IsError(string line) => !line.StartsWith("still starting", StringComparison.Ordinal);
}
