using System.CommandLine;
using System.Diagnostics;
using System.Net;
using System.Text.Json;
using DivCo.Cli.Output;
using DivCo.Collectives;
using DivCo.Collectives.Exchange;
using Grpc.AspNetCore.Server.Model;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench rank</c>: one of the processes that <c>divco-bench allreduce</c> starts. It runs a single rank, or all ranks as threads. It
/// prints its address and reads the addresses of the other processes. Then it reads lines such as "allreduce 10", and prints the measurements.
/// </summary>
internal static class RankCommand
{
    public const string Name = "rank";

    public static readonly Option<int> First = new("--first") { Description = "First rank in this process" };
    public static readonly Option<int> RankCount = new("--held")
    {
        DefaultValueFactory = _ => 1,
        Description = "Number of ranks in this process",
    };

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var first = arguments.GetValue(First);
        var held = arguments.GetValue(RankCount);
        var ranks = arguments.GetValue(BenchOptions.Ranks);
        var bytes = arguments.GetValue(BenchOptions.Bytes);

        // 1. Start to listen, and print this process's address.
        var address = $"http://127.0.0.1:{FreePorts.Take()}";
        using var bare = new BareStream(held == 1 && first < 2 ? bytes : 1);
        await using var app = await ServeAsync(new Uri(address), bare, cancel);
        using var listener = first == 0 ? SocketPair.Listen() : null;
        Answer(new { address, socket = listener is null ? null : SocketPair.AddressOf(listener) });

        // 2. Read the addresses of all ranks, and connect to them.
        var meeting = JsonElement.Parse(
            Console.In.ReadLine()
                ?? throw new CommandException(
                    ExitCode.Failed,
                    "standard input ended before the addresses of the other ranks arrived"
                )
        );
        Uri[] addresses =
        [
            .. meeting.GetProperty("addresses").EnumerateArray().Select(one => new Uri(one.GetString()!)),
        ];
        var quorum = new Quorum(
            "bench/0",
            1,
            [.. Enumerable.Range(0, ranks).Select(rank => $"bench/cpu{rank:D3}")],
            addresses
        );
        using var bench = new RankBench(
            app.Services.GetRequiredService<ExchangeHub>(),
            quorum,
            first,
            held,
            (int)(bytes / sizeof(float))
        );
        SocketPair[] ends =
        [
            .. Connect(listener, meeting.GetProperty("socket").GetString()!, first, held, ranks, bytes),
        ];
        Answer(new { });

        // 3. Measure what each input line asks for.
        var source = new byte[first == 0 ? bytes : 0];
        var copy = new byte[first == 0 ? bytes : 0];
        while (Console.In.ReadLine()?.Split(' ') is [var what, var count])
        {
            var times = int.Parse(count);
            switch (what)
            {
                case "allreduce":
                    var round = bench.AllReduce(times);
                    Answer(new { seconds = round.Seconds, allocated = round.AllocatedBytes });
                    break;
                case "stream":
                    Answer(
                        new { seconds = first < 2 ? await bare.ExchangeAsync(addresses[1 - first], times, cancel) : [] }
                    );
                    break;
                case "sockets":
                    var each = ends.AsParallel()
                        .WithDegreeOfParallelism(2)
                        .Select(end => end.Exchange(times))
                        .ToArray();
                    Answer(
                        new
                        {
                            seconds = each.Length == 0
                                ? []
                                : Enumerable.Range(0, times).Select(i => each.Max(one => one[i])),
                        }
                    );
                    break;
                default:
                    Answer(new { seconds = first == 0 ? Copies(source, copy, times) : [] });
                    break;
            }
        }

        Array.ForEach(ends, end => end.Dispose());
        return ExitCode.Ok;
    }

    /// <summary>
    /// Connects ranks 0 and 1 with a plain socket, for comparison. Returns the ends of the connection that are in this process: none, one or both.
    /// </summary>
    private static IEnumerable<SocketPair> Connect(
        System.Net.Sockets.Socket? listener,
        string address,
        int first,
        int held,
        int ranks,
        long bytes
    )
    {
        if (ranks > 1 && first <= 1 && first + held > 1)
        {
            yield return SocketPair.Connect(address, bytes);
        }

        if (ranks > 1 && listener is not null)
        {
            yield return SocketPair.Accept(listener, bytes);
        }
    }

    private static double[] Copies(byte[] source, byte[] copy, int times)
    {
        source.CopyTo(copy, 0); // warm-up: the kernel allocates memory at the first write
        return
        [
            .. Enumerable
                .Range(0, times)
                .Select(_ =>
                {
                    var began = Stopwatch.GetTimestamp();
                    source.CopyTo(copy, 0);
                    return Stopwatch.GetElapsedTime(began).TotalSeconds;
                }),
        ];
    }

    private static async Task<WebApplication> ServeAsync(Uri address, BareStream bare, CancellationToken cancel)
    {
        var builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.Listen(IPAddress.Loopback, address.Port, listen => listen.Protocols = HttpProtocols.Http2);
        });
        builder.Services.AddGradientExchange();
        builder.Services.AddSingleton(bare).AddSingleton<IServiceMethodProvider<BareStream>>(bare);
        var app = builder.Build();
        app.MapGrpcService<BareStream>();
        app.MapGradientExchange();
        await app.StartAsync(cancel);
        return app;
    }

    private static void Answer<T>(T answer) => Console.Out.WriteLine(JsonSerializer.Serialize(answer));
}
