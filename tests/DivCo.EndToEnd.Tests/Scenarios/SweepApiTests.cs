using DivCo.Protocol.V1;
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

        var whole = await sweeps.GetAsync(new GetSweepRequest { Id = "pages" }, cancellationToken: cancellation);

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
}
