using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.LocalCluster;
using DivCo.Cli.Output;
using DivCo.Cli.Verification;
using DivCo.Formats;

namespace DivCo.Bench;

/// <summary>Everything that a benchmark compares: a real cluster on this machine, and processes that train the same trial without a cluster.</summary>
/// <param name="specs">Specs by number of workers. They all train the same trial.</param>
/// <param name="bare">Processes that train the trial without the cluster.</param>
/// <param name="others">Processes by sweep file. Each process trains the first trial of a file that was named with <c>--beside</c>.</param>
internal sealed class Comparison(
    IReadOnlyDictionary<int, SweepSpec> specs,
    BenchCluster cluster,
    BenchProcesses bare,
    IReadOnlyDictionary<string, BenchProcesses> others,
    BenchFolder folder
) : IAsyncDisposable
{
    public IReadOnlyDictionary<int, SweepSpec> Specs => specs;

    public BenchCluster Cluster => cluster;

    public BenchProcesses Bare => bare;

    public IReadOnlyDictionary<string, BenchProcesses> Others => others;

    /// <param name="workers">Numbers of workers to train the trial on, such as 1 and 2.</param>
    /// <param name="processes">Number of server processes.</param>
    /// <returns>If a sweep file has errors, prints them and returns null.</returns>
    public static async Task<Comparison?> StartAsync(
        ParseResult arguments,
        int[] workers,
        int processes,
        Terminal terminal,
        CancellationToken cancel
    )
    {
        var steps = arguments.GetValue(BenchOptions.Steps);
        var given = BenchSpec.Read(arguments, terminal);
        var specs = workers.ToDictionary(count => count, count => BenchSpec.Create(given, count, steps));
        var besides = (arguments.GetValue(BenchOptions.Beside) ?? [])
            .Distinct()
            .ToDictionary(file => file, file => BenchSpec.Create(BenchSpec.Read(file, terminal), 1, steps));
        if (!specs.Values.Concat(besides.Values).All(spec => BenchSpec.IsValid(spec, terminal)))
        {
            return null;
        }

        var machine = await LocalMachine.ResolveDevicesAsync(
            arguments.GetValue(VerifyArguments.Devices) ?? DeviceChoice.All,
            terminal,
            cancel
        );
        var folder = new BenchFolder();
        BenchProcesses? bare = null;
        var others = new Dictionary<string, BenchProcesses>();
        try
        {
            bare = await BareCommand.StartAsync(
                BenchSpec.Write(specs[workers[0]], folder.Path),
                machine,
                workers.Max(),
                cancel
            );
            foreach (var (file, spec) in besides)
            {
                others.Add(file, await BareCommand.StartAsync(BenchSpec.Write(spec, folder.Path), machine, 1, cancel));
            }

            var cluster = await BenchCluster.StartAsync(
                Path.Combine(folder.Path, "results"),
                machine,
                workers.Max(),
                processes,
                terminal,
                cancel
            );
            return new Comparison(specs, cluster, bare, others, folder);
        }
        catch
        {
            bare?.Dispose();
            DisposeAll(others);
            folder.Dispose();
            throw;
        }
    }

    public async ValueTask DisposeAsync()
    {
        await cluster.DisposeAsync();
        bare.Dispose();
        DisposeAll(others);
        folder.Dispose();
    }

    private static void DisposeAll(IReadOnlyDictionary<string, BenchProcesses> loops)
    {
        foreach (var loop in loops.Values)
        {
            loop.Dispose();
        }
    }
}
