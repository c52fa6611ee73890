using System.Text.Json;
using DivCo.Protocol.V1;
using DivCo.Training.Data;
using DivCo.Training.Torch;
using Google.Protobuf;

namespace DivCo.Cluster.ChildProcesses;

/// <summary>
/// Runs the tests of exported files and their comparison with a sweep, and remembers those that pass. They run in a child process, because libtorch
/// aborts the process if it can't compile a network. One child runs them all, since loading libtorch takes longer than testing a small network.
/// </summary>
internal static class NetworkInspection
{
    /// <summary>The command of divco that the child process runs. It calls <see cref="RunHere"/>.</summary>
    public const string Command = "inspect-networks";

    /// <summary>The most files that are tested at once. Each needs memory for its weights and gradients.</summary>
    private const int MaxThreads = 4;

    /// <summary>Time limit for each test, and for the comparison.</summary>
    private static readonly TimeSpan _timeout = TimeSpan.FromMinutes(20);

    /// <param name="comparison">Null to only test the files. It doesn't run files that fail their tests.</param>
    public static async Task<NetworkReport> RunAsync(
        IReadOnlyList<NetworkTest> tests,
        NetworkComparison? comparison,
        CancellationToken cancel
    )
    {
        // 1. Look for the results of earlier commands.
        var lookingUp = Task.Run(
            () =>
                (
                    tests.ToDictionary(test => test, test => new CachedCheck<NetworkVerdict>(test.CreateKey)),
                    new CachedCheck<IReadOnlyList<NetworkFinding>>(() => comparison?.CreateKey())
                ),
            cancel
        );
        var (verdicts, findings) = await lookingUp.WaitAsync(cancel);

        // 2. Run the rest.
        var untested = tests.Where(test => verdicts[test].Result is null).ToList();
        var report = await RunInChildAsync(untested, findings.Result is null ? comparison : null, cancel);

        // 3. Remember what has passed. An error may come from a lack of memory, for example.
        foreach (var (test, verdict) in untested.Zip(report.Verdicts))
        {
            verdicts[test].Finish(verdict, hasPassed: verdict.Error is null);
        }

        if (findings.Result is null)
        {
            findings.Finish(report.Findings, report.HasPassed());
        }

        return report with
        {
            Verdicts = [.. tests.Select(test => verdicts[test].Result!)],
            Findings = findings.Result!,
        };
    }

    /// <summary>Runs the request of a parent process. Returns the report as one line of JSON.</summary>
    public static string RunHere(Stream input)
    {
        var request = JsonSerializer.Deserialize<Request>(input)!;
        var gpu = NetworkComparison.FindGpu(request.Gpu);
        TorchRuntime.Initialise();
        var threads = Math.Min(MaxThreads, Environment.ProcessorCount);
        var verdicts = new NetworkVerdict[request.Tests.Count];
        Parallel.For(0, verdicts.Length, new() { MaxDegreeOfParallelism = threads }, i =>
            verdicts[i] = request.Tests[i].RunHere()
        );
        HashSet<string> unusable = [.. request.Unusable, .. ListFailed(request.Tests, verdicts)];
        var findings = request.Sweep is null
            ? []
            : NetworkComparison.RunHere(SweepSpec.Parser.ParseFrom(request.Sweep), unusable, gpu);
        return JsonSerializer.Serialize(new NetworkReport(verdicts, findings));
    }

    private static async Task<NetworkReport> RunInChildAsync(
        List<NetworkTest> tests,
        NetworkComparison? comparison,
        CancellationToken cancel
    )
    {
        var checks = tests.Count + (comparison is null ? 0 : 1);
        if (checks == 0)
        {
            return new([], []);
        }

        var report = await StartChildAsync(tests, comparison, checks * _timeout, cancel);
        if (report.Failure is not { } failure)
        {
            return report;
        }

        if (checks > 1)
        {
            return await RunEachAloneAsync(tests, comparison, cancel);
        }

        if (comparison is { Gpu: not null })
        {
            // The GPU may be broken. That says nothing about the networks.
            var onCpu = await RunInChildAsync([], comparison with { Gpu = null }, cancel);
            return onCpu with { Findings = [.. onCpu.Findings, NetworkFinding.NotTriedOnGpu(failure)] };
        }

        return comparison is null ? new([new(failure, [])], []) : report;
    }

    /// <summary>Gives each check a process of its own, to find the one that has ended their common process.</summary>
    private static async Task<NetworkReport> RunEachAloneAsync(
        List<NetworkTest> tests,
        NetworkComparison? comparison,
        CancellationToken cancel
    )
    {
        List<NetworkVerdict> verdicts = [];
        foreach (var test in tests)
        {
            verdicts.AddRange((await RunInChildAsync([test], comparison: null, cancel)).Verdicts);
        }

        if (comparison is not null)
        {
            comparison = comparison with { Unusable = [.. comparison.Unusable, .. ListFailed(tests, verdicts)] };
        }

        return await RunInChildAsync([], comparison, cancel) with
        {
            Verdicts = verdicts,
        };
    }

    private static async Task<NetworkReport> StartChildAsync(
        List<NetworkTest> tests,
        NetworkComparison? comparison,
        TimeSpan limit,
        CancellationToken cancel
    )
    {
        using var timeout = CancellationTokenSource.CreateLinkedTokenSource(cancel);
        timeout.CancelAfter(limit);
        var request = new Request(
            tests,
            comparison?.LocateFiles().ToByteArray(),
            comparison?.Unusable ?? [],
            comparison?.Gpu?.Number
        );
        try
        {
            var end = await ChildProcess.RunAsync(
                [Command],
                JsonSerializer.SerializeToUtf8Bytes(request),
                comparison?.DataRoot,
                timeout.Token
            );
            if (end.ExitCode != 0)
            {
                return new([], [], end.DescribeFailure());
            }

            // libtorch may print other lines.
            var report = JsonSerializer.Deserialize<NetworkReport>(
                end.Output.Split('\n').Last(line => line.StartsWith('{'))
            )!;
            return report with { Findings = [.. report.Findings.Select(finding => comparison!.RestoreNames(finding))] };
        }
        catch (OperationCanceledException) when (!cancel.IsCancellationRequested)
        {
            return new(
                [],
                [],
                $"a few calls take longer than {limit.TotalMinutes} minutes; use a smaller network or smaller images, or a machine that is less busy"
            );
        }
    }

    private static IEnumerable<string> ListFailed(
        IEnumerable<NetworkTest> tests,
        IEnumerable<NetworkVerdict> verdicts
    ) => tests.Zip(verdicts).Where(one => one.Second.Error is not null).Select(one => one.First.Path);

    /// <param name="Sweep">The spec to compare, as protobuf. Null for no comparison.</param>
    /// <param name="Gpu">The user's number of the GPU. Null for the CPU.</param>
    private sealed record Request(
        IReadOnlyList<NetworkTest> Tests,
        byte[]? Sweep,
        IReadOnlyList<string> Unusable,
        int? Gpu
    );

    /// <summary>A check whose result may be in the <see cref="CheckCache"/>, for this build of divco and this libtorch.</summary>
    private sealed class CachedCheck<T>
        where T : class
    {
        private readonly Func<string?> _createKey;
        private readonly string? _key;

        /// <param name="createKey">Describes the inputs of the check. Returns null if they can't be read.</param>
        public CachedCheck(Func<string?> createKey)
        {
            _createKey = createKey;
            try
            {
                _key = createKey();
                Result = _key is null ? null : CheckCache.Read<T>(AddVersions(_key));
            }
            catch (TorchUnusableException)
            {
                _key = null; // the child process reports this error
            }
        }

        /// <summary>Null if the check has yet to run.</summary>
        public T? Result { get; private set; }

        public void Finish(T result, bool hasPassed)
        {
            Result = result;

            // A file may have changed while the check ran.
            if (hasPassed && _key is not null && _key == _createKey())
            {
                CheckCache.Write(AddVersions(_key), result);
            }
        }

        private static string AddVersions(string key) =>
            $"{key}\n{typeof(CheckCache).Module.ModuleVersionId} {typeof(Request).Module.ModuleVersionId} {TorchInstallation.Current} {TorchInstallation.Current.Cuda}";
    }
}

/// <param name="Verdicts">The result of each test, in the order of the tests.</param>
/// <param name="Findings">The results of the comparison, errors first.</param>
/// <param name="Failure">Why the comparison didn't finish. Null if it did.</param>
internal sealed record NetworkReport(
    IReadOnlyList<NetworkVerdict> Verdicts,
    IReadOnlyList<NetworkFinding> Findings,
    string? Failure = null
)
{
    /// <summary>Returns true if everything was checked, and there is no error.</summary>
    public bool HasPassed() =>
        Failure is null
        && Verdicts.All(verdict => verdict.Error is null)
        && !Findings.Any(finding => finding.IsError || finding.IsOmission);
}
