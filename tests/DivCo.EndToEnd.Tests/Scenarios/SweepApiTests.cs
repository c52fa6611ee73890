using DivCo.Api.V1;
using DivCo.Client;
using Grpc.Core;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Tests of the API calls that return a sweep's trials, changes, reports and events. Every display of a sweep uses them.</summary>
public sealed class SweepApiTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_sweep_is_shown_in_pages_and_by_its_changes()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 2);
        var sweeps = new SweepService.SweepServiceClient(server.Calls);
        var cancellation = TestContext.Current.CancellationToken;
        await scenario.Submit(
            Specs
                .Tiny(workers: 1)
                .Replace(
                    "max_trials: 1, max_concurrent: 1",
                    "max_trials: 3, max_concurrent: 2",
                    StringComparison.Ordinal
                ),
            "--id",
            "pages"
        );

        // 1. Applying all changes must give the same result as reading the whole sweep at the end.
        var trials = new Dictionary<string, Trial>();
        Sweep? last = null;
        using (
            var watch = sweeps.Watch(
                new WatchSweepRequest { Id = "pages", ChangesOnly = true },
                cancellationToken: cancellation
            )
        )
        {
            await foreach (var sweep in watch.ResponseStream.ReadAllAsync(cancellation))
            {
                last = sweep;
                foreach (var trial in sweep.Status.Trials)
                {
                    trials[trial.Id] = trial;
                }

                foreach (var (place, index) in sweep.Status.Ranking.Index())
                {
                    trials[$"pages/{index}"].Rank = place + 1;
                }
            }
        }

        var whole = await scenario.Sweep("pages").WaitForSuccess();

        Assert.Equal(
            whole.Status.Trials,
            trials.OrderBy(trial => trial.Key, StringComparer.Ordinal).Select(trial => trial.Value)
        );
        Assert.Equal(
            (State.Succeeded, 3, 3),
            (last!.Status.State, last.Status.Counts.Total, last.Status.Counts.Succeeded)
        );

        // 2. The pages contain each trial once, the best first. On request, they contain only the trials that have changed.
        var first = await sweeps.ListTrialsAsync(
            new ListTrialsRequest
            {
                SweepId = "pages",
                PageSize = 2,
                OrderBy = "value",
            },
            cancellationToken: cancellation
        );
        var second = await sweeps.ListTrialsAsync(
            new ListTrialsRequest
            {
                SweepId = "pages",
                PageSize = 2,
                OrderBy = "value",
                PageToken = first.NextPageToken,
            },
            cancellationToken: cancellation
        );
        Trial[] listed = [.. first.Trials, .. second.Trials];
        Assert.Equal(
            (2, "", 3),
            (first.Trials.Count, second.NextPageToken, listed.Select(trial => trial.Id).Distinct().Count())
        );
        Assert.Equal(
            whole.Status.Trials.Select(trial => trial.Metrics["diversity"]).OrderDescending(),
            listed.Select(trial => trial.Value)
        );
        Assert.Equal((whole.Status.Best, whole.Status.BestValue), (listed[0].Id, listed[0].Value));
        Assert.All(listed, trial =>
            Assert.True(trial.Checkpoint is not null && trial.Sample != "" && trial.StartedAt <= trial.EndedAt)
        );
        Assert.Empty(
            (
                await sweeps.ListTrialsAsync(
                    new ListTrialsRequest { SweepId = "pages", ChangedAfter = first.Revision },
                    cancellationToken: cancellation
                )
            ).Trials
        );
        Assert.Equal(
            StatusCode.InvalidArgument,
            (
                await Assert.ThrowsAsync<RpcException>(async () =>
                    await sweeps.ListTrialsAsync(
                        new ListTrialsRequest { SweepId = "pages", PageSize = -1 },
                        cancellationToken: cancellation
                    )
                )
            ).StatusCode
        );

        // 3. A request for a single trial returns all its details.
        var one = await sweeps.GetTrialAsync(new GetTrialRequest { Id = "pages/0" }, cancellationToken: cancellation);
        Assert.Equal(
            "started checkpoint checkpoint checkpoint ended",
            string.Join(' ', one.Events.Select(happened => happened.Kind))
        );
        Assert.Equal(
            [4, 8, 12],
            one.Events.Where(happened => happened.Kind == "checkpoint").Select(happened => happened.Step)
        );
        Assert.Equal(
            StatusCode.NotFound,
            (
                await Assert.ThrowsAsync<RpcException>(async () =>
                    await sweeps.GetTrialAsync(new GetTrialRequest { Id = "pages/3" }, cancellationToken: cancellation)
                )
            ).StatusCode
        );

        // 4. The trial's reports contain the losses of every second step, and the metrics of its checkpoints.
        List<MetricsReport> reports = [];
        using (
            var history = sweeps.History(
                new HistoryRequest
                {
                    TrialId = "pages/0",
                    AfterStep = 4,
                    Follow = true,
                },
                cancellationToken: cancellation
            )
        )
        {
            await foreach (var report in history.ResponseStream.ReadAllAsync(cancellation))
            {
                reports.Add(report);
            }
        }

        Assert.Equal([6, 8, 10, 12], reports.Select(report => report.Step).Distinct());
        Assert.Equal(
            [8, 12],
            reports.Where(report => report.Metrics.ContainsKey("diversity")).Select(report => report.Step)
        );
        Assert.All(reports, report => Assert.True(report.At >= one.StartedAt && report.At <= one.EndedAt));
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_change_that_is_repeated_after_a_kill_applies_once_and_a_list_finds_its_sweep()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", options: ["--devices", "sim:2", "--sim-step", "1ms"]);
        var cancellation = TestContext.Current.CancellationToken;
        using var cluster = new ClusterClient(server.Address);
        var ended = await scenario.Submit(Specs.Tiny(workers: 1), "--id", "ended");
        var endless = await scenario.Submit(
            Specs.Tiny(steps: 1_000_000, every: 100_000, workers: 1),
            "--id",
            "endless"
        );
        await endless.WaitForStep(1);
        await cluster.Sweeps.StopAsync(new() { Id = "endless", RequestId = "a" }, cancellationToken: cancellation);
        await endless.WaitForEnd(State.Stopped);
        await endless.Resume();
        var followed = cluster.FollowAsync("endless", cancellation).LastAsync(cancellation).AsTask();
        var once = await Change();

        await server.Kill();
        server.Begin(isAtSameAddress: true);
        await server.IsReady();
        var twice = await Change();
        Assert.Equal(once.Spec.Limits, twice.Spec.Limits);
        Assert.Equal(once.Status.Counts, twice.Status.Counts);

        using var again = new ClusterClient(server.Address);
        await again.Sweeps.StopAsync(new() { Id = "endless", RequestId = "a" }, cancellationToken: cancellation);
        var page = await again.Sweeps.ListAsync(
            new() { States = { State.Running }, PageSize = 1 },
            cancellationToken: cancellation
        );
        Assert.Equal(("endless", ""), (Assert.Single(page.Sweeps).Id, page.NextPageToken));
        Assert.Equal(
            2,
            (await again.ListSweepsAsync(owner: once.Status.SubmittedBy, cancellationToken: cancellation)).Count
        );
        Assert.Empty(await again.ListSweepsAsync(owner: "stranger", cancellationToken: cancellation));

        await again.StopAsync("endless", cancellation);
        Assert.Equal(State.Stopped, (await followed.WaitAsync(Deadline.Training, cancellation)).Status.State);

        async Task<Sweep> Change()
        {
            var sweeps = new SweepService.SweepServiceClient(server.Calls);
            var extended = await sweeps.ExtendAsync(
                new()
                {
                    Id = "ended",
                    MoreTrials = 1,
                    RequestId = "b",
                },
                cancellationToken: cancellation
            );
            Assert.Empty(extended.Status.Trials);
            return await ended.WaitForSuccess();
        }
    }

    [Fact]
    [Trait("speed", "long")]
    public async Task A_note_has_the_limit_of_a_file_and_a_list_tells_namesakes_apart()
    {
        await using var scenario = new Scenario();
        var server = await scenario.Server("only", devices: 1);
        var sweeps = new SweepService.SweepServiceClient(server.Calls);
        var cancellation = TestContext.Current.CancellationToken;
        var request = new SubmitRequest
        {
            Spec = new() { Name = "long", Note = new string('a', 3 << 20) },
        };
        var refusal = await Assert.ThrowsAsync<RpcException>(async () =>
            await sweeps.SubmitAsync(request, cancellationToken: cancellation)
        );
        Assert.Mentions(refusal.Status.Detail, "metadata.note", "10000");

        await scenario.Submit(Specs.Tiny(workers: 1), "--id", "first");
        await scenario.Submit(Specs.Tiny(workers: 1), "--id", "second");
        var listed = await sweeps.ListAsync(new() { WithCalls = true }, cancellationToken: cancellation);
        Assert.Equal([true, true], listed.Sweeps.Select(sweep => sweep.HasCall));
        Assert.Mentions((await scenario.Run("list")).Output, "first", "(oldest)", "second", "nothing");
    }
}
