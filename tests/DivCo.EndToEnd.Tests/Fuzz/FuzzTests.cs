using System.Diagnostics;
using System.IO.Compression;
using System.Net;
using System.Net.Sockets;
using System.Text.RegularExpressions;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Fuzz;

/// <summary>
/// Malformed and hostile requests to the API and the exchange of one server. The server
/// may answer, refuse or hang up, but it must not exit or use more and more memory.
/// </summary>
[Trait("processes", "own")]
public sealed partial class FuzzTests
{
    private const string HonestCall = "divco.v1.SweepService/List";
    private const int Seed = 20261123,
        Workers = 32;

    /// <summary>Number of bytes by which the server's memory may grow.</summary>
    private const long MayGrow = 256L << 20;

    private static readonly string[] _tokens =
    [
        .. Enumerable.Range(0, Workers).Select(i => AccessToken.Create([.. Enumerable.Repeat((byte)(i + 1), 32)])),
    ];

    [Fact]
    [Trait("speed", "long")]
    public Task A_sample_of_hostile_requests_does_no_harm() =>
        SendHostileRequests(requests: 2000, connections: 100, streams: 600);

    [Fact(Explicit = true)]
    public Task A_hundred_thousand_hostile_requests_and_thousands_of_idle_streams_do_no_harm() =>
        SendHostileRequests(requests: 100_000, connections: 1500, streams: 4000);

    /// <summary>Sends 256 MiB as a small compressed message. The server must refuse it, or stop unpacking once the message is too large.</summary>
    [Fact]
    public async Task A_small_message_that_unfolds_to_something_huge_is_refused()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("target", devices: 0);
        var key = LocalKey.Find(server.Address);
        using var api = new RawGrpc(server.Address, key);
        using var exchange = new RawGrpc(server.Exchange!, key);
        using var packed = new MemoryStream();
        await using (var gzip = new GZipStream(packed, CompressionLevel.Fastest, leaveOpen: true))
        {
            for (var megabytes = 0; megabytes < 256; megabytes++)
            {
                await gzip.WriteAsync(new byte[1 << 20], TestContext.Current.CancellationToken);
            }
        }

        byte[] body = [1, .. BitConverter.GetBytes((uint)packed.Length).Reverse(), .. packed.ToArray()];
        var before = Memory(server, "VmHWM");
        foreach (
            var (channel, targets) in ((RawGrpc, IReadOnlyList<Target>)[])
                [(api, Target.Api), (exchange, Target.Exchange)]
        )
        {
            foreach (var target in targets)
            {
                Assert.Contains(
                    await channel.Send(target.Method, "", body, timeout: "30S", encoding: "gzip"),
                    (string[])["grpc 8", "grpc 12"]
                );
            }
        }

        var grown = Memory(server, "VmHWM") - before;
        Log(
            $"{packed.Length >> 10} KiB, sent to {Target.Api.Count + Target.Exchange.Count} methods, took {grown >> 20} MiB"
        );
        Assert.InRange(grown, 0, MayGrow / 2);
    }

    private static async Task SendHostileRequests(int requests, int connections, int streams)
    {
        await using var scenario = new Scenario();
        var tokens = scenario.Write(
            "tokens",
            string.Join(
                '\n',
                _tokens.Select((token, i) => AccessToken.CreateLine($"caller-{i}", (AccessRole)(i % 3), token))
            )
        );
        var server = await scenario.Server("target", devices: 0, options: ["--tokens", tokens]);
        using var api = new RawGrpc(server.Address);
        using var exchange = new RawGrpc(server.Exchange!, LocalKey.Find(server.Address));

        await Mutated(api, exchange, requests / 20);
        var before = Memory(server);
        Log($"resident after the first {requests / 20} requests: {before >> 20} MiB");
        await Step(server, api, $"{requests} mutated and random requests", () => Mutated(api, exchange, requests));
        await Step(server, api, $"{connections} connections of garbage", () => Garbage(server, connections));
        await Step(server, api, "oversize messages", () => Oversize(api, exchange));
        await Step(server, api, $"{streams} idle streams and {connections} idle connections", () =>
            Idle(server, api, exchange, streams, connections)
        );
        await Step(server, api, "slow writers", () => SlowWriters(server, connections / 4));
        var after = Memory(server);
        Log(
            $"logged: {string.Join(", ", server.Process.Errors.Lines.Select(line => Fault().Match(line)).Where(fault => fault.Success).CountBy(fault => fault.Value).Select(fault => $"{fault.Value} x {fault.Key}"))}"
        );
        Log(
            $"resident: {before >> 20} MiB before, {after >> 20} MiB after, {Memory(server, "VmHWM") >> 20} MiB at most"
        );
        Assert.True(after - before < MayGrow, $"{before} bytes before, {after} after");
        await server.Stop();
    }

    /// <summary>Runs one kind of attack, and then checks that a normal caller is still served.</summary>
    private static async Task Step(Server server, RawGrpc api, string what, Func<Task<Outcomes>> step)
    {
        var started = Stopwatch.GetTimestamp();
        var outcomes = await step();
        Log(
            $"{what}: {outcomes} ({Stopwatch.GetElapsedTime(started).TotalSeconds:0} s; resident {Memory(server) >> 20} MiB)"
        );
        Assert.False(server.Process.HasExited, $"{server.Process}");
        await Deadline.Until<string>(
            "an honest caller to be served",
            async () =>
                await api.Send(HonestCall, _tokens[0], [0, 0, 0, 0, 0], timeout: "10S") is "grpc 0" ? "served" : null,
            instead: server.Process.ToString
        );
    }

    private static async Task<Outcomes> Mutated(RawGrpc api, RawGrpc exchange, int count)
    {
        var outcomes = new Outcomes();
        await Task.WhenAll(
            Enumerable
                .Range(0, Workers)
                .Select(worker =>
                    Task.Run(async () =>
                    {
                        var chance = new Random(Seed + worker);
                        var mutation = new Mutation(chance);
                        for (var i = worker; i < count; i += Workers)
                        {
                            var isApi = chance.Next(3) > 0;
                            var targets = isApi ? Target.Api : Target.Exchange;
                            var target = targets[chance.Next(targets.Count)];
                            var token = chance.Next(10) switch
                            {
                                0 => "",
                                1 => Convert.ToBase64String(mutation.Garbage()),
                                _ => _tokens[worker],
                            };
                            outcomes.Add(
                                await (isApi ? api : exchange).Send(
                                    target.Method,
                                    token,
                                    mutation.Body(target.Messages)
                                )
                            );
                        }
                    })
                )
        );
        Assert.Equal(count, outcomes.Total);
        Assert.Equal(0, outcomes["grpc 2"]);
        return outcomes;
    }

    /// <summary>Opens connections that send random bytes or almost valid HTTP/2.</summary>
    private static async Task<Outcomes> Garbage(Server server, int count)
    {
        var outcomes = new Outcomes();
        var mutation = new Mutation(new Random(Seed));
        byte[] opening =
        [
            .. "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"u8,
            0,
            0,
            0,
            4,
            0,
            0,
            0,
            0,
            0,
            0,
            0,
            8,
            6,
            0,
            0,
            0,
            0,
            0,
            1,
            2,
            3,
            4,
            5,
            6,
            7,
            8,
        ];
        for (var i = 0; i < count; i++)
        {
            using var socket = new TcpClient();
            var uri = i % 2 == 0 ? server.Address : server.Exchange!;
            var body = i % 3 == 0 ? mutation.Garbage() : [.. opening, .. mutation.Mutate(opening[24..])];
            await socket.ConnectAsync(IPEndPoint.Parse(uri.Authority));
            await using var stream = socket.GetStream();
            try
            {
                await stream.WriteAsync(body);
                socket.Client.Shutdown(SocketShutdown.Send);
                using var timeout = new CancellationTokenSource(Deadline.Soon);
                var answer = new byte[4096];
                while (await stream.ReadAsync(answer, timeout.Token) > 0)
                {
                    // Ignore what the server still sends, such as GOAWAY frames.
                }

                outcomes.Add("hung up");
            }
            catch (Exception e) when (e is IOException or SocketException)
            {
                outcomes.Add("reset");
            }
        }

        return outcomes;
    }

    private static async Task<Outcomes> Oversize(RawGrpc api, RawGrpc exchange)
    {
        var outcomes = new Outcomes();
        foreach (
            var (channel, method) in ((RawGrpc, string)[])
                [
                    (api, Target.Api[0].Method),
                    (api, Target.Api[1].Method),
                    (exchange, Target.Exchange[0].Method),
                    (exchange, Target.Exchange[2].Method),
                ]
        )
        {
            foreach (var size in (int[])[5 << 20, 40 << 20])
            {
                byte[] body =
                [
                    0,
                    (byte)(size >> 24),
                    (byte)(size >> 16),
                    (byte)(size >> 8),
                    (byte)size,
                    .. new byte[size],
                ];
                var outcome = await channel.Send(method, _tokens[2], body, timeout: "10S");
                Assert.NotEqual("grpc 0", outcome);
                outcomes.Add(outcome);
            }
        }

        outcomes.Add("headers: " + await api.Send(Target.Api[1].Method, new string('a', 60_000), []));
        return outcomes;
    }

    /// <summary>Opens connections that send nothing, and streams at both ports whose requests never end.</summary>
    private static async Task<Outcomes> Idle(Server server, RawGrpc api, RawGrpc exchange, int streams, int connections)
    {
        var outcomes = new Outcomes();
        var sockets = await Task.WhenAll(
            Enumerable
                .Range(0, connections)
                .Select(async i =>
                {
                    var socket = new TcpClient();
                    await socket.ConnectAsync(
                        IPEndPoint.Parse((i % 2 == 0 ? server.Address : server.Exchange!).Authority)
                    );
                    return socket;
                })
        );
        List<IDisposable?> open = [];
        for (var i = 0; i < streams; i += Workers)
        {
            open.AddRange(
                await Task.WhenAll(
                    Enumerable
                        .Range(i, Math.Min(Workers, streams - i))
                        .Select(n =>
                            n % 2 == 0
                                ? api.Open("/grpc.health.v1.Health/Watch", "", [0, 0, 0, 0], outcomes)
                                : exchange.Open(
                                    Target.Exchange[0].Method,
                                    "",
                                    Framed(Target.Exchange[0].Messages[0]),
                                    outcomes
                                )
                        )
                )
            );
        }

        Log(
            $"meanwhile, with {open.Count(stream => stream is not null)} streams begun: resident {Memory(server) >> 20} MiB"
        );
        var answer = await api.Send(HonestCall, _tokens[1], [0, 0, 0, 0, 0], timeout: "10S");
        Assert.True(answer == "grpc 0", $"an honest caller meanwhile: {answer}. {server.Process}");
        open.ForEach(stream => stream?.Dispose());
        Array.ForEach(sockets, socket => socket.Dispose());
        return outcomes;
    }

    /// <summary>Opens streams that announce four megabytes but never send them, and connections that send the HTTP/2 preface byte by byte.</summary>
    private static async Task<Outcomes> SlowWriters(Server server, int count)
    {
        var outcomes = new Outcomes();
        using var ticks = new PeriodicTimer(TimeSpan.FromMilliseconds(100));
        using var api = new RawGrpc(server.Address);
        var streams = await Task.WhenAll(
            Enumerable
                .Range(0, count)
                .Select(i => api.Open(Target.Api[1].Method, _tokens[i % Workers], [0, 0, 0x3f, 0xff, 0xff], outcomes))
        );
        var sockets = await Task.WhenAll(
            Enumerable
                .Range(0, count)
                .Select(async i =>
                {
                    var socket = new TcpClient();
                    await socket.ConnectAsync(
                        IPEndPoint.Parse((i % 2 == 0 ? server.Address : server.Exchange!).Authority)
                    );
                    return socket.GetStream();
                })
        );
        foreach (var part in "PRI * HTTP/2.0\r\n\r\n"u8.ToArray())
        {
            await ticks.WaitForNextTickAsync();
            await Task.WhenAll(
                sockets.Select(async socket =>
                {
                    try
                    {
                        await socket.WriteAsync(new[] { part });
                    }
                    catch (IOException)
                    {
                        outcomes.Add("hung up on");
                    }
                })
            );
        }

        Array.ForEach(streams, stream => stream?.Dispose());
        Array.ForEach(sockets, socket => socket.Dispose());
        return outcomes;
    }

    private static byte[] Framed(byte[] message) =>
        [0, 0, 0, (byte)(message.Length >> 8), (byte)message.Length, .. message];

    /// <summary>Returns one of the sizes in /proc/PID/status of the server in bytes. By default, it's the resident memory.</summary>
    private static long Memory(Server server, string which = "VmRSS") =>
        1024
        * long.Parse(
            File.ReadLines($"/proc/{server.Process.Id}/status")
                .Single(line => line.StartsWith(which + ":", StringComparison.Ordinal))
                .Split((char[])[' ', '\t'], StringSplitOptions.RemoveEmptyEntries)[1],
            System.Globalization.CultureInfo.InvariantCulture
        );

    [GeneratedRegex(@"(?<=fail: .*)\b[A-Za-z.]+Exception: .{0,60}")]
    private static partial Regex Fault();

    private static void Log(string line) => TestContext.Current.TestOutputHelper?.WriteLine(line);
}
