using System.Text.Json;
using DivCo.Api.V1;
using DivCo.Cluster.Results;
using DivCo.Cluster.Trials;
using DivCo.Formats;
using DivCo.Sweeps.Settings;
using Google.Protobuf;
using Google.Protobuf.WellKnownTypes;
using Microsoft.Extensions.Logging.Abstractions;
using Parquet;
using static DivCo.Cluster.Tests.Trials.MetricsLines;

namespace DivCo.Cluster.Tests.Results;

/// <summary>Files of a sweep for other tools. The tests check them with independent readers.</summary>
public sealed class SweepFilesTests : IDisposable
{
    private static readonly DateTimeOffset _start = new(2026, 1, 2, 3, 4, 5, TimeSpan.Zero);

    private readonly TemporaryFolder _folder = new();

    /// <summary>If the records of a sweep are lost, submitting it again must not let another user delete its results.</summary>
    [Theory]
    [InlineData(null, "bob")]
    [InlineData("""{"spec": {}, "status": {"submitted_by": "alice"}}""", "alice")]
    [InlineData("""{"status": {}}""", null)]
    [InlineData("""{"status": """, null)]
    public void Results_remain_with_their_submitter(string? file, string? expected)
    {
        if (file is not null)
        {
            File.WriteAllText(Path.Combine(_folder.Path, "sweep.json"), file);
        }

        Assert.Equal(expected, SweepFiles.FindSubmitter(new(_folder.Path), ("bob", null)).Name);
    }

    [Fact]
    public async Task A_sweep_is_a_table_a_history_and_a_journal()
    {
        var sweep = await Write(Sweep());
        var root = Path.Combine(_folder.Path, "demo");

        var csv = await File.ReadAllLinesAsync(Path.Combine(root, "trials.csv"), TestContext.Current.CancellationToken);
        Assert.Equal(
            "sweep,trial,state,value,step,steps,params.tau,metrics.loss_g,metrics.diversity,started_at,ended_at,collapsed_at,checkpoint,weights_sha256,reason,rank,changed_at,inexact,best_step",
            csv[0]
        );
        Assert.Equal(
            "demo,0,succeeded,0.25,20,20,0.5,1.5,0.25,2026-01-02T03:04:05.000Z,2026-01-02T03:05:05.000Z,,,,\"finished, as \"\"asked\"\"\",1,,false,",
            csv[1]
        );

        var read = JsonParser.Default.Parse<Sweep>(
            await File.ReadAllTextAsync(Path.Combine(root, "sweep.json"), TestContext.Current.CancellationToken)
        );
        Assert.Equal(sweep, read);

        await using var parquet = await ParquetReader.CreateAsync(
            Path.Combine(root, "history.parquet"),
            cancellationToken: TestContext.Current.CancellationToken
        );
        Assert.Equal(
            ["trial", "step", "at", "loss_g", "diversity"],
            parquet.Schema.DataFields.Select(field => field.Name)
        );

        var journal = (
            await File.ReadAllLinesAsync(Path.Combine(root, "optuna.log"), TestContext.Current.CancellationToken)
        )
            .Select(line => JsonElement.Parse(line))
            .ToList();
        Assert.Equal(
            (0, 4),
            (journal[0].GetProperty("op_code").GetInt32(), journal[1].GetProperty("op_code").GetInt32())
        );
        Assert.Equal(0.25, journal[1].GetProperty("intermediate_values").GetProperty("20").GetDouble());
        Assert.Contains(
            "\"log\":true",
            journal[1].GetProperty("distributions").GetProperty("tau").GetString(),
            StringComparison.Ordinal
        );
    }

    [Fact]
    public async Task Events_go_on_where_they_ended_and_a_restarted_server_writes_the_same_bytes()
    {
        var files = Files();
        var sweep = Sweep();
        await Report(10, "loss_g", 2);
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
        var path = Directory.GetFiles(Path.Combine(_folder.Path, "demo", "tensorboard", "0")).Single();
        var before = await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken);
        await Report(20, "diversity", 0.25);
        sweep.Status.Trials[0].Revision++;
        files.Update(() => sweep, hasEnded: false);
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
        var after = await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken);
        Assert.True(after.Length > before.Length);
        Assert.Equal(before, after[..before.Length]);
        var again = Files();
        again.Update(() => sweep, hasEnded: true);
        await again.Flush();
        Assert.Equal(after, await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken));
    }

    [Fact]
    public async Task After_a_trial_has_started_over_its_events_have_the_new_values()
    {
        var files = Files();
        var sweep = Sweep();
        await Report(10, "loss_g", 2);
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();

        File.Delete(Path.Combine(_folder.Path, "demo", "trials", "0", "metrics.jsonl"));
        await Report(10, "loss_g", 3, epoch: 2);
        sweep.Status.Revision = 8;
        sweep.Status.Trials[0].Revision = 8;
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
        var path = Directory.GetFiles(Path.Combine(_folder.Path, "demo", "tensorboard", "0")).Single();
        var events = await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken);

        var fresh = Files();
        fresh.Update(() => sweep, hasEnded: true);
        await fresh.Flush();
        Assert.Equal(await File.ReadAllBytesAsync(path, TestContext.Current.CancellationToken), events);
    }

    /// <summary>
    /// The number of ended trials is the same before the stop and after the resume, so it can't show that the history is out of date.
    /// </summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task The_history_includes_reports_after_a_stop_and_a_resume(bool isSeenRunning)
    {
        var files = Files();
        var sweep = Sweep();
        await Report(10, "loss_g", 1.5);
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();

        await Report(20, "loss_g", 1.25);
        sweep.Status.Revision = 9;
        sweep.Status.Trials[0].Revision = 9;
        if (isSeenRunning)
        {
            files.Update(() => sweep, hasEnded: false);
        }

        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
        await using var parquet = await ParquetReader.CreateAsync(
            Path.Combine(_folder.Path, "demo", "history.parquet"),
            cancellationToken: TestContext.Current.CancellationToken
        );
        Assert.Equal(2, parquet.Metadata!.NumRows);
    }

    [Fact]
    [Trait("speed", "slow")]
    public async Task Many_curves_are_written_in_parts_and_a_restart_writes_the_same_events()
    {
        const int Reports = 2100;
        var root = new SweepFolder(Path.Combine(_folder.Path, "demo"));
        var curves = Enumerable.Range(0, 500).Select(curve => ($"c{curve}", 0.5)).ToArray();
        Directory.CreateDirectory(root.GetTrial(0).Root);
        File.WriteAllLines(
            root.GetTrial(0).Metrics,
            Enumerable.Range(1, Reports).Select(step => OfLosses(step, curves).Write())
        );

        var events = await WriteEvents();
        Assert.InRange(events.Length, Reports * curves.Length * 10, int.MaxValue);
        Assert.True((await WriteEvents()).SequenceEqual(events));

        await using var parquet = await ParquetReader.CreateAsync(
            root.History,
            cancellationToken: TestContext.Current.CancellationToken
        );
        Assert.Equal(Reports, parquet.Metadata!.NumRows);
        Assert.All(parquet.Metadata.RowGroups, group => Assert.InRange(group.NumRows * curves.Length, 1, 1_000_000));

        async Task<byte[]> WriteEvents()
        {
            var files = Files();
            files.Update(Sweep, hasEnded: true);
            await files.Flush();
            return File.ReadAllBytes(Directory.GetFiles(root.GetEvents(0)).Single());
        }
    }

    public void Dispose() => _folder.Dispose();

    private SweepFiles Files() =>
        new("demo", new(Path.Combine(_folder.Path, "demo")), mlflow: null, TimeProvider.System, NullLogger.Instance);

    private async Task<Sweep> Write(Sweep sweep)
    {
        await Report(10, "loss_g", 1.5);
        await Report(20, "diversity", 0.25);
        var files = Files();
        files.Update(() => sweep, hasEnded: true);
        await files.Flush();
        return sweep;
    }

    private Task Report(int step, string metric, double value, uint epoch = 1) =>
        new MetricsFile(Path.Combine(_folder.Path, "demo", "trials", "0", "metrics.jsonl")).Append(
            OfLosses(step, (metric, value)) with
            {
                Epoch = epoch,
                At = _start.AddSeconds(step),
            }
        );

    internal static Sweep Sweep()
    {
        var spec = ResolvedSpec
            .Of(
                new SweepSpec
                {
                    Name = "demo",
                    Goal = { new Metric { Name = "diversity" } },
                    Parameters =
                    {
                        ["tau"] = new ParameterSpec
                        {
                            Distribution = "log_uniform",
                            Min = 0.1,
                            Max = 1,
                        },
                    },
                }
            )
            .Complete;
        var trial = new Trial
        {
            Id = "demo/0",
            State = State.Succeeded,
            Reason = "finished, as \"asked\"",
            Step = 20,
            Steps = 20,
            Value = 0.25,
            Rank = 1,
            Parameters = { ["tau"] = Value.ForNumber(0.5) },
            Metrics = { ["loss_g"] = 1.5, ["diversity"] = 0.25 },
            StartedAt = _start.ToTimestamp(),
            EndedAt = _start.AddMinutes(1).ToTimestamp(),
            Revision = 7,
        };
        return new Sweep
        {
            Id = "demo",
            Spec = spec,
            Status = new SweepStatus
            {
                State = State.Succeeded,
                Reason = "done",
                Trials = { trial },
            },
        };
    }
}
