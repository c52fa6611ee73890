using System.CommandLine;
using System.Text.Json;
using System.Text.Json.Nodes;
using DivCo.Cli.Output;

namespace DivCo.Bench;

/// <summary>
/// <c>divco-bench allreduce</c>: measures DivCo's all-reduce between threads or processes. For comparison, it also measures gloo (PyTorch's
/// all-reduce), a bare gRPC stream, plain sockets and a memory copy of the same size. Each round measures all of them, so that other load on the machine affects them
/// equally.
/// </summary>
internal static class AllReduceBench
{
    private const long BytesOfRound = 256L << 20;
    private const int MinOperations = 3,
        MaxOperations = 100,
        WarmUp = 3;

    public static async Task<ExitCode> RunAsync(ParseResult arguments, Terminal terminal, CancellationToken cancel)
    {
        var ranks = arguments.GetValue(BenchOptions.Ranks);
        var bytes = arguments.GetValue(BenchOptions.Bytes);
        var repeats = arguments.GetValue(BenchOptions.Repeats);
        var link = arguments.GetValue(BenchOptions.Link)!;
        var report = new BenchReport("allreduce");
        var isSlow = link == BenchOptions.Slow;
        using var network = isSlow ? new SlowNetwork() : null;
        using var own = await StartAsync(ranks, bytes, link, network, cancel);
        var (gloo, version) = isSlow
            ? (null, "its connections can't be slowed down")
            : await GlooReference.StartAsync(ranks, bytes, cancel);
        using var reference = gloo;
        var operations = isSlow ? 1 : (int)Math.Clamp(BytesOfRound / bytes, MinOperations, MaxOperations);
        List<double> reduced = [],
            byGloo = [],
            streamed = [],
            exchanged = [],
            copied = [];
        var hasStream = ranks > 1 && link != BenchOptions.Local;
        var hasSockets = ranks > 1 && !isSlow;
        var allocated = 0L;
        for (var round = -1; round < repeats; round++)
        {
            var warm = round >= 0;
            var times = warm ? operations : Math.Min(operations, WarmUp);
            var answers = await own.RoundAsync($"allreduce {times}", cancel);
            Add(reduced, BenchProcesses.Slowest(answers));
            allocated += warm ? answers.Sum(answer => answer.GetProperty("allocated").GetInt64()) : 0;
            Add(byGloo, gloo is null ? [] : await gloo.SecondsAsync($"{times}", cancel));
            Add(streamed, hasStream ? await own.SecondsAsync($"stream {times}", cancel) : []);
            Add(exchanged, hasSockets ? await own.SecondsAsync($"sockets {times}", cancel) : []);
            Add(copied, await own.SecondsAsync($"copy {times}", cancel));

            void Add(List<double> all, IReadOnlyList<double> some) => all.AddRange(warm ? some : []);
        }

        var result = Bandwidth.AllReduce(reduced, bytes, ranks);
        result["checked"] = reduced.Count;
        result["allocated_bytes_per_operation"] = allocated / reduced.Count;
        report.Write(
            terminal,
            new JsonObject
            {
                ["ranks"] = ranks,
                ["bytes"] = bytes,
                ["link"] = link,
                ["allreduce"] = result,
                ["references"] = new JsonObject
                {
                    ["gloo"] = gloo is null
                        ? new JsonObject { ["missing"] = version }
                        : Compared(Bandwidth.AllReduce(byGloo, bytes, ranks), byGloo, version),
                    ["stream"] = hasStream ? Compared(Bandwidth.Plain(streamed, bytes), streamed, "bare gRPC") : null,
                    ["sockets"] = hasSockets ? Compared(Bandwidth.Plain(exchanged, bytes), exchanged, "tcp") : null,
                    ["copy"] = Compared(Bandwidth.Plain(copied, bytes), copied, "one thread"),
                },
            }
        );
        return ExitCode.Ok;

        JsonObject Compared(JsonObject measured, IReadOnlyList<double> seconds, string by)
        {
            measured["by"] = by;
            measured["allreduce_to_this"] = Spread.Rounded(
                Spread.Compute(seconds).Median / Spread.Compute(reduced).Median
            );
            return measured;
        }
    }

    private static async Task<BenchProcesses> StartAsync(
        int ranks,
        long bytes,
        string link,
        SlowNetwork? network,
        CancellationToken cancel
    )
    {
        var (count, held) = link == BenchOptions.Local ? (1, ranks) : (ranks, 1);
        var (processes, answers) = await BenchProcesses.StartAsync(
            count,
            i =>
                BenchProcess.StartSelf(
                    $"rank {i}",
                    RankCommand.Name,
                    "--first",
                    $"{i}",
                    "--held",
                    $"{held}",
                    "--ranks",
                    $"{ranks}",
                    "--bytes",
                    $"{bytes}"
                ),
            cancel
        );
        try
        {
            var addresses = Enumerable
                .Range(0, ranks)
                .Select(rank => answers[rank / held].GetProperty("address").GetString()!)
                .Select(address => network?.Relay(address) ?? address);
            await processes.RoundAsync(
                JsonSerializer.Serialize(new { addresses, socket = answers[0].GetProperty("socket").GetString() }),
                cancel
            );
            return processes;
        }
        catch
        {
            processes.Dispose();
            throw;
        }
    }
}
