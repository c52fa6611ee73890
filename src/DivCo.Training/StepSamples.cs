using DivCo.Training.Checkpoints;
using DivCo.Training.Data;
using DivCo.Training.Evaluation;
using DivCo.Training.Export;
using DivCo.Training.Torch;

namespace DivCo.Training;

/// <summary>The picture and the sample metrics of the checkpoints of a user's step. The training waits while its child makes the samples.</summary>
internal sealed class StepSamples : ICheckpointSamples
{
    private readonly PythonReplica _replica;
    private readonly StepEvaluation _evaluation;
    private readonly SampleOptions _options;
    private readonly bool _hasHeldOut;

    /// <param name="heldOut">The held-out rows of a folder or a pack. Null if there are none, or if the step has its own Dataset.</param>
    public StepSamples(PythonReplica replica, Dataset? heldOut, CancellationToken cancel)
    {
        var step = replica.Python.Definition;
        var training = replica.Dataset is { } dataset ? new StepRows(dataset) : StepRows.Find(step, areHeldOut: false)!;
        var test = heldOut is null ? StepRows.Find(step, areHeldOut: true) : new StepRows(heldOut);
        _replica = replica;
        _hasHeldOut = test is not null;
        _evaluation = new StepEvaluation(training, test ?? training);
        _options = new SampleOptions(replica.Config, _evaluation.Example, new BatchRunner(1, cancel));
    }

    /// <inheritdoc cref="PythonReplica.CheckSamples"/>
    public (StepProbe Probe, string? Warning) Check()
    {
        var probe = TrainedStep.Use(_replica.Python, checkpoint: null, _options, step => step.Probe);
        if (_hasHeldOut || probe.Measures.Count == 0)
        {
            return (probe, null);
        }

        var (field, advice) = _replica.Dataset is null
            ? ("trial.step", "give divco.Data the argument held_out")
            : ("trial.dataset.path", "add a folder test (or testA and testB), or write the pack with held_out");
        return (
            probe,
            $"{field}: there are no held-out rows, so measure gets training rows and can't show overfitting; {advice}"
        );
    }

    public (byte[] Png, Dictionary<string, double> Metrics) Compute(WrittenCheckpoint checkpoint)
    {
        using var files = StepCheckpoint.Read(checkpoint.Path, checkpoint.Manifest);
        var (draw, judge) = TrainedStep.Use(_replica.Python, files, _options, step =>
            (_evaluation.PreparePicture(step), _evaluation.PrepareMetrics(step))
        );

        // The training has its child back.
        return (draw(), judge());
    }

    public void Dispose() { }
}
