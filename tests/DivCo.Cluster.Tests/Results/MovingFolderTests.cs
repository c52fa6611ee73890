using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Tests.Trials;
using DivCo.Cluster.Trials;
using DivCo.Engine.Checkpoints;
using DivCo.Formats;
using Microsoft.Extensions.Logging.Abstractions;
using Parquet;

namespace DivCo.Cluster.Tests.Results;

/// <summary>Real writers work on a sweep, while a user replaces its folder with another sweep and puts it back, again and again.</summary>
public sealed class MovingFolderTests : IDisposable
{
    private const int Writes = 300;

    private readonly TemporaryFolder _results = new();
    private readonly SweepClaim _own;
    private readonly SweepClaim _other;

    public MovingFolderTests()
    {
        _own = CreateSweep("demo");
        _other = CreateSweep("other");
    }

    [Fact]
    [Trait("speed", "slow")]
    public Task Result_files_stay_in_their_sweep() => WriteWhileMoving(_ => WriteResultFiles(SweepFilesTests.Sweep()));

    [Fact]
    public async Task The_history_keeps_its_rows_if_the_folder_moves_while_it_is_written()
    {
        const int Trials = 200;
        var sweep = SweepFilesTests.Sweep();
        var model = sweep.Status.Trials[0];
        sweep.Status.Trials.Clear();
        for (var index = 0; index < Trials; index++)
        {
            sweep.Status.Trials.Add(new Trial(model) { Id = $"demo/{index}" });
            await new MetricsFile(_own.Folder.GetTrial(index).Metrics).Append(MetricsLines.OfLosses(10, ("loss_g", 1)));
        }

        var writing = WriteResultFiles(sweep);
        SpinWait.SpinUntil(() => writing.IsCompleted || Directory.GetFiles(_own.Folder.Root, "*history*").Length > 0);
        var moved = new SweepFolder(_results.File("elsewhere"));
        Directory.Move(_own.Folder.Root, moved.Root);
        await writing;

        await using var history = await ParquetReader.CreateAsync(
            moved.History,
            cancellationToken: TestContext.Current.CancellationToken
        );
        Assert.Equal(Trials, history.Metadata!.NumRows);
    }

    [Fact]
    public Task Metrics_stay_in_their_sweep() =>
        WriteWhileMoving(async step =>
        {
            var metrics = await TrialMetrics.Open(
                new TrialId("demo", 0),
                _own.Folder.GetTrial(0).Metrics,
                TimeProvider.System,
                _own
            );
            await metrics.AddLosses(1, [(step, new() { ["loss_g"] = 1 })], firstStep: 0);
            metrics.Close();
        });

    [Fact]
    public Task Checkpoints_stay_in_their_sweep() =>
        WriteWhileMoving(step =>
        {
            var checkpoints = new CheckpointFolder(_own.Folder.GetTrial(step).Checkpoints, claim: _own);
            var snapshot = new TrainingSnapshot(step, [new TensorRecord("weight", [1], new float[] { step })], []);
            var facts = new CheckpointFacts("demo/0", "hash", 1, "cpu", new Dictionary<string, double>());
            return Task.Run(() => checkpoints.Write(snapshot, facts));
        });

    public void Dispose() => _results.Dispose();

    private Task WriteResultFiles(Sweep sweep)
    {
        var files = new SweepFiles("demo", _own.Folder, mlflow: null, TimeProvider.System, NullLogger.Instance, () =>
            _own
        );
        files.Update(() => sweep, hasEnded: true);
        return files.Flush();
    }

    private async Task WriteWhileMoving(Func<int, Task> write)
    {
        await write(1);
        var writing = Task.Run(async () =>
        {
            for (var step = 2; step <= Writes; step++)
            {
                var error = await Record.ExceptionAsync(() => write(step));
                Assert.True(error is null or IOException or CheckpointException, $"{error}");
            }
        });

        // A move fails if a writer has created the folder again.
        while (!writing.IsCompleted)
        {
            Directory.Move(_own.Folder.Root, _results.File("elsewhere"));
            Directory.Move(_other.Folder.Root, _own.Folder.Root);
            Directory.Move(_own.Folder.Root, _other.Folder.Root);
            Directory.Move(_results.File("elsewhere"), _own.Folder.Root);
            await Task.Yield();
        }

        await writing;
        Assert.Equal([_other.Folder.IdentityPath], Directory.GetFileSystemEntries(_other.Folder.Root));
    }

    private SweepClaim CreateSweep(string id)
    {
        var folder = new SweepFolder(Directory.CreateDirectory(_results.File(id)).FullName);
        folder.WriteIdentity(id);
        return new SweepClaim(folder, id);
    }
}
