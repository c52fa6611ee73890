using DivCo.Api.V1;
using DivCo.Cluster.Sweeps;
using DivCo.Cluster.Trials;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Cluster.Tests.Sweeps;

public sealed class TrialPagesTests
{
    private static readonly SweepSpec _spec = new()
    {
        Goal =
        {
            new Metric { Name = "jsd", Direction = "minimize" },
        },
        Trial = new TrialSpec { Steps = 1 },
    };

    private static readonly TrialRecord[] _trials = [.. new double?[] { 3, 2, 1, 0, 4, 4, 4, null }.Select(Trial)];

    [Theory]
    [InlineData("", "0 1 2 3 4 5 6 7")]
    [InlineData("index", "0 1 2 3 4 5 6 7")]
    [InlineData("value", "3 2 1 0 4 5 6 7")]
    public void Pages_of_any_size_together_have_each_trial_once(string order, string expected)
    {
        for (var size = 1; size <= _trials.Length + 1; size++)
        {
            List<int> seen = [];
            var request = new ListTrialsRequest { PageSize = size, OrderBy = order };
            do
            {
                Assert.Empty(TrialPages.Check(request));
                var (page, next) = Page(request);
                Assert.InRange(page.Count, 1, size);
                seen.AddRange(page.Select(trial => trial.Index));
                request.PageToken = next;
            } while (request.PageToken != "");
            Assert.Equal(expected, string.Join(' ', seen));
        }
    }

    [Fact]
    public void Only_what_is_asked_for_is_shown()
    {
        Assert.Equal([5, 6, 7], Page(new ListTrialsRequest { ChangedAfter = 104 }).Page.Select(trial => trial.Index));
        Assert.Equal([7], Page(new ListTrialsRequest { States = { State.Queued } }).Page.Select(trial => trial.Index));
        Assert.Equal(7, Page(new ListTrialsRequest { States = { State.Succeeded } }).Page.Count);
    }

    [Fact]
    public void All_errors_of_a_request_are_reported_together() =>
        Assert.Equal(
            ["page_size", "order_by", "page_token"],
            TrialPages
                .Check(
                    new ListTrialsRequest
                    {
                        PageSize = 1001,
                        OrderBy = "name",
                        PageToken = "NaN/3",
                    }
                )
                .Select(violation => violation.Field)
        );

    private static (IReadOnlyList<TrialRecord> Page, string Next) Page(ListTrialsRequest request) =>
        TrialPages.GetPage(
            request,
            _trials,
            TrialRanking.Create(new CoordinatorState { Spec = _spec, Trials = _trials }),
            (index, after) => 100ul + (ulong)index > after
        );

    private static TrialRecord Trial(double? value, int index) =>
        new()
        {
            Index = index,
            Parameters = new Struct(),
            Phase = value is null ? TrialPhase.Queued : TrialPhase.Succeeded,
            Checkpoints = value is { } known
                ? [new CheckpointEntry("c", "", "", 1, 1, new() { ["jsd"] = known }, "", "", default)]
                : [],
        };
}
