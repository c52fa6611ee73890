using DivCo.EndToEnd.Tests.Scenarios;

namespace DivCo.EndToEnd.Tests.Observability;

public sealed class TraceTests
{
    [Fact]
    [Trait("speed", "long")]
    public async Task One_trace_leads_from_divco_submit_to_the_exchanges_of_two_workers()
    {
        await using var scenario = new Scenario();
        using var receiver = new OtlpReceiver();
        foreach (var (name, value) in receiver.Variables)
        {
            scenario.Environment[name] = value;
        }

        await scenario.Server("north", options: ["--role", "silo"]);
        await scenario.Server("south", options: ["--role", "silo"]);
        await scenario.Server("gate", options: ["--role", "gateway"]);
        var sweep = await scenario.Submit(Specs.Tiny(), "--id", "traced");
        await sweep.WaitForSuccess();

        // The trace continues through five processes and three stored records. Each span must be a child of the span that caused it.
        await Deadline.Until(
            "all spans to come",
            () => receiver.Spans.Count(span => span.Name == "worker train") >= 2,
            instead: () => Tree(receiver.Spans)
        );
        var spans = receiver.Spans;
        var submit = spans.Single(span => span.Name == "divco submit");
        var gateway = spans.Single(span => span is { Process: "gate", Name: "submit traced" });
        var calls = spans.Where(span => span.ParentId == submit.SpanId && span.Process == "divco");
        Assert.Contains(gateway.ParentId, calls.Select(call => Child(spans, call, "divco", "POST").SpanId));
        var coordinator = spans.First(span => span.ParentId == gateway.SpanId && span.Name == "sweep running");
        var trial = spans.First(span => span.ParentId == coordinator.SpanId && span.Name == "trial requested");
        Assert.Equal("", submit.ParentId);
        Assert.Equal("traced/0", trial.Attributes["divco.trial.id"]);
        foreach (var silo in (string[])["north", "south"])
        {
            var worker = Child(spans, trial, silo, "worker train");
            var step = Child(spans, worker, silo, "step");
            Assert.Contains(spans, span =>
                span.ParentId == step.SpanId && span.Process == silo && span.Name == "exchange all_reduce"
            );
        }

        Assert.Contains(spans, span => span.Name == "checkpoint" && span.TraceId == submit.TraceId);
        Assert.All(
            spans.Where(span =>
                span.Name.StartsWith("trial ", StringComparison.Ordinal)
                || span.Name.StartsWith("worker ", StringComparison.Ordinal)
            ),
            span => Assert.Equal(submit.TraceId, span.TraceId)
        );

        // The logs contain the trace's ID: over OTLP, on the console, and in the output of divco.
        await Deadline.Until("the logs to come", () =>
            receiver.Logs.Any(log =>
                log.TraceId == submit.TraceId && log.Body.Contains("traced/0 start 1", StringComparison.Ordinal)
            )
        );
        Assert.Contains(scenario.ErrorLines("north"), line =>
            line.EndsWith($"trace={submit.TraceId}", StringComparison.Ordinal)
        );
        var logs = await scenario.Run("logs", "traced/0", "--follow");
        logs.MustSucceed();
        var lines = logs.Output.Split('\n', StringSplitOptions.RemoveEmptyEntries);
        Assert.Equal(lines.Select(line => line[..24]).Order(StringComparer.Ordinal), lines.Select(line => line[..24]));
        Assert.Contains(lines, line =>
            line.Contains(
                " north information: traced/0 start 1 on north/cpu0: completed",
                StringComparison.OrdinalIgnoreCase
            )
        );
        Assert.Contains(lines, line =>
            line.Contains(" south ", StringComparison.Ordinal)
            && line.EndsWith($"trace={submit.TraceId}", StringComparison.Ordinal)
        );
    }

    private static ReceivedSpan Child(
        IReadOnlyList<ReceivedSpan> spans,
        ReceivedSpan parent,
        string process,
        string name
    )
    {
        var found = spans.FirstOrDefault(span =>
            span.ParentId == parent.SpanId
            && span.TraceId == parent.TraceId
            && span.Process == process
            && span.Name == name
        );
        Assert.True(
            found is not null,
            $"{process} has no span '{name}' under '{parent.Name}' of {parent.Process}:\n{Tree(spans)}"
        );
        return found;
    }

    private static string Tree(IReadOnlyList<ReceivedSpan> spans) =>
        string.Join(
            '\n',
            spans.Select(span =>
                $"{span.TraceId[..6]} {span.ParentId, 16} > {span.SpanId} {span.Process, -8} {span.Name}"
            )
        );
}
