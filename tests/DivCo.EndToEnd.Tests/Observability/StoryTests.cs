using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Observability;

/// <summary>What the commands, the traces and the logs show of trials that wait, are preempted and fail.</summary>
public sealed class StoryTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task A_wait_a_preemption_and_a_failure_appear_with_their_owners_and_reasons()
    {
        await using var scenario = TwoUsers.CreateScenario();
        using var receiver = new OtlpReceiver();
        string[] options = [.. scenario.AdmitUsers(), .. TwoUsers.WithoutPython, "--node", "rack7"];
        receiver.Variables.ToList().ForEach(variable => scenario.Environment[variable.Key] = variable.Value);
        await scenario.Server("north", options: options);
        var first = await scenario.SubmitAs("alice", "first");
        await first.WaitForStep(5);

        // A sweep that only waits
        var second = await scenario.SubmitAs("alice", "second", steps: 5);
        await second.WaitUntil("wait", sweep => sweep.Status.Waiting.Contains("first/0", StringComparison.Ordinal));
        Assert.Mentions(
            (await scenario.Run("devices")).Output,
            ["north/cpu0", "rack7", "default", "first/0", "alice", "place", "1", "second/0", "alice", "first/0"]
        );
        var queued = await scenario.Run("list", "--state", "queued", "--owner", "alice", "--output", "json");
        var listed = Assert.Single(ResultsJson.Read<ListSweepsResponse>(queued.Output).Sweeps);
        Assert.Equal("second", listed.Id);
        Assert.InRange(listed.Status.DiskBytes, 1, 1 << 20);
        Assert.Mentions((await scenario.Run("list", "--owner", "bob")).Output, "no sweeps");
        Assert.Mentions((await scenario.Run("get", "second")).Output, "second queued", "too few are free", "first/0");
        var waiting = await FindSpan("trial waiting", "second/0");

        // A preemption by a trial that fails
        var urgent = await scenario.SubmitAs("bob", "urgent", priority: 1, setting: TwoUsers.BrokenMetric);
        var cause = States.Headline((await urgent.WaitForEnd(State.Failed)).Status.Trials[0].Reason);
        var preempted = await FindSpan("trial preempted", "first/0");
        Assert.Mentions(preempted.Attributes["divco.reason"], "urgent/0", "priority");
        Assert.Equal("alice", preempted.Attributes["divco.owner"]);
        Assert.Null(preempted.Error);
        var failed = await FindSpan("trial failed", "urgent/0");
        Assert.Equal(cause, failed.Error);
        Assert.Mentions(cause, "north", "no-such-python");
        await Deadline.Until("the failure's log record", () => receiver.Logs.Any(log => log.SpanId == failed.SpanId));
        var record = receiver.Logs.Single(log => log.SpanId == failed.SpanId);
        Assert.Equal(("Error", "urgent/0"), (record.Level, record.Attributes["Trial"]));
        Assert.Mentions(record.Body, "urgent/0", "failed", cause);
        Assert.DoesNotContain(receiver.Logs, log => log.Body.Contains("{Trial}", StringComparison.Ordinal));

        // The end of the wait
        scenario.LogIn("alice");
        await first.Stop();
        var trial = (await second.WaitForSuccess()).Status.Trials[0];
        var wait = await FindSpan("trial queued", "second/0");
        Assert.True(wait.Start <= waiting.Start && failed.End <= wait.End, "the span must cover the whole wait");
        Assert.True(wait.End <= trial.EndedAt.ToDateTimeOffset());
        Assert.Contains("waiting for", wait.Attributes["divco.reason"], StringComparison.Ordinal);

        // The preempted trial has waited twice.
        await Deadline.Until("the second wait of first/0", () => ListSpans("trial queued", "first/0").Count() == 2);
        Assert.True(ListSpans("trial queued", "first/0").Max(span => span.Start) >= preempted.Start);
        Assert.Equal("first", ListSpans("step", "first/0").First().Attributes["divco.sweep.id"]);

        IEnumerable<ReceivedSpan> ListSpans(string name, string trialId) =>
            receiver.Spans.Where(span => span.Name == name && span.Attributes["divco.trial.id"] == trialId);

        Task<ReceivedSpan> FindSpan(string name, string trialId) =>
            Deadline.Until($"the span '{name}' of {trialId}", () =>
                Task.FromResult(ListSpans(name, trialId).FirstOrDefault())
            );
    }
}
