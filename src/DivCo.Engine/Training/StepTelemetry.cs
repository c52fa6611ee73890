using System.Diagnostics;

namespace DivCo.Engine.Training;

/// <summary>Records metrics and spans for the steps of one run, on the training thread. Attributes are created once, not per step.</summary>
internal sealed class StepTelemetry : IDisposable
{
    /// <summary>
    /// One step in this many gets a span, and so does the first step after the training starts or resumes. All ranks record the same steps.
    /// </summary>
    private const int TracedSteps = 100;

    /// <summary>The first step is untypical, and a slow trial needs long for a hundred. So the step that follows this many gets a span too.</summary>
    private const int WarmUpSteps = 5;

    private static readonly KeyValuePair<string, object?> _data = new("divco.phase", "data");
    private static readonly KeyValuePair<string, object?> _compute = new("divco.phase", "compute");
    private static readonly KeyValuePair<string, object?> _exchange = new("divco.phase", "exchange");
    private static readonly KeyValuePair<string, object?> _wait = new("divco.phase", "wait");

    private readonly TrainingRun _run;
    private readonly Func<TimeSpan> _dataWait;
    private readonly Func<TimeSpan> _hiddenExchange;
    private readonly Func<TimeSpan> _checkpointWait;
    private readonly KeyValuePair<string, object?> _device;
    private readonly int _first;
    private int _begunAt;
    private long _began;
    private StepTimes _before;
    private Activity? _span;

    public StepTelemetry(
        TrainingRun run,
        Func<TimeSpan> dataWait,
        Func<TimeSpan> hiddenExchange,
        Func<TimeSpan> checkpointWait
    )
    {
        _run = run;
        _dataWait = dataWait;
        _hiddenExchange = hiddenExchange;
        _checkpointWait = checkpointWait;
        _first = run.Replica.Step;
        var communicator = run.Communicator;
        _device = new(TrainingTelemetry.Device, communicator.Quorum.Members[communicator.Rank]);
    }

    public void BeginStep(int step)
    {
        if (
            (step - _first is 0 or WarmUpSteps || step % TracedSteps == 0)
            && Activity.Current is { Recorded: true } parent
        )
        {
            // The parent only arrives when the training ends, so the span must name its trial itself.
            _span = TrainingTelemetry
                .Source.StartActivity("step")
                ?.SetTag("divco.step", step)
                .SetTag("divco.trial.id", _run.Communicator.Quorum.TrialId)
                .SetTag("divco.sweep.id", parent.GetTagItem("divco.sweep.id"))
                .SetTag(_device.Key, _device.Value);
            _run.Communicator.IsTraced = _span is not null;
        }

        _begunAt = step;
        _before = Now;
        _began = Stopwatch.GetTimestamp();
    }

    /// <summary>A loop trains several steps at once. Each of them gets their mean times.</summary>
    public void EndStep()
    {
        var steps = Math.Max(1, _run.Replica.Step - _begunAt);
        var whole = Stopwatch.GetElapsedTime(_began).TotalSeconds;
        var spent = Now - _before;

        // If the device was computing while the ranks exchanged data, this time counts as computing. Subtract it from the waiting time and, if that
        // isn't enough, from the exchange time.
        var hiddenWait = spent.Hidden < spent.Wait ? spent.Hidden : spent.Wait;
        var data = spent.Data.TotalSeconds;
        var exchange = (spent.Exchange - (spent.Hidden - hiddenWait)).TotalSeconds;
        var wait = (spent.Wait - hiddenWait).TotalSeconds;
        var compute = Math.Max(0, whole - data - exchange - wait);
        for (var step = 0; step < steps; step++)
        {
            TrainingTelemetry.Steps.Record(whole / steps, _device);
            TrainingTelemetry.Phases.Record(data / steps, _device, _data);
            TrainingTelemetry.Phases.Record(compute / steps, _device, _compute);
            TrainingTelemetry.Phases.Record(exchange / steps, _device, _exchange);
            TrainingTelemetry.Phases.Record(wait / steps, _device, _wait);
        }

        if (_run.Communicator.Rank == 0)
        {
            TrainingTelemetry.Samples.Add((long)_run.Replica.Config.BatchSize * steps, _device);
        }

        if (_span is { } span)
        {
            span.SetTag("divco.steps", steps)
                .SetTag("divco.data_s", data)
                .SetTag("divco.compute_s", compute)
                .SetTag("divco.exchange_s", exchange)
                .SetTag("divco.wait_s", wait)
                .Dispose();
            _span = null;
            _run.Communicator.IsTraced = false;
        }
    }

    public void Dispose()
    {
        // The span is open only if the step was interrupted: a peer was lost, or the run was cancelled.
        _span?.SetStatus(ActivityStatusCode.Error, "the step was interrupted").Dispose();
    }

    private StepTimes Now
    {
        get
        {
            var exchange = _run.Communicator.Time;
            return new StepTimes(
                _dataWait(),
                exchange.Whole - exchange.Waited,
                exchange.Waited + _run.Output.Waited + _checkpointWait(),
                _hiddenExchange()
            );
        }
    }

    private readonly record struct StepTimes(TimeSpan Data, TimeSpan Exchange, TimeSpan Wait, TimeSpan Hidden)
    {
        public static StepTimes operator -(StepTimes later, StepTimes earlier) =>
            new(
                later.Data - earlier.Data,
                later.Exchange - earlier.Exchange,
                later.Wait - earlier.Wait,
                later.Hidden - earlier.Hidden
            );
    }
}
