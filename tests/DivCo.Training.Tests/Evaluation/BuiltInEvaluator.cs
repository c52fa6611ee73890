using DivCo.Images;
using DivCo.Platform;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Gan;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Evaluation;

/// <summary>An evaluator for models of a built-in task with latents. It analyses the real images at once.</summary>
internal sealed class BuiltInEvaluator : IDisposable
{
    private readonly Evaluator _evaluator;
    private readonly BatchRunner _runner;

    public BuiltInEvaluator(
        EvaluationSettings settings,
        Dataset training,
        Dataset test,
        string cacheFolder,
        ComputeDevice device,
        BatchRunner runner
    )
    {
        TorchRuntime.Initialise();
        TorchRuntime.EnterThread();
        var sampler = new StandInSampler(test, new DeviceFeatureSource(device), (_, _, chw) => chw.Clear());
        _evaluator = new(settings, sampler, new(training), new(test), cacheFolder);
        _runner = runner;
        _evaluator.AnalyseRealImages(runner);
    }

    public EvaluationResult Evaluate(TrainedModel model) =>
        _evaluator.Evaluate(new BuiltInSampler(model), model.Step, _runner);

    public EvaluationResult EvaluateReal(TrainedModel model) =>
        _evaluator.EvaluateReal(new BuiltInSampler(model), _runner);

    /// <summary>Computes the metrics of images that imitate a generator.</summary>
    public EvaluationResult EvaluateImitation(TrainedModel model, StandIn images) =>
        _evaluator.Evaluate(
            new StandInSampler(model.Dataset, new BuiltInSampler(model).Features, images),
            model.Step,
            _runner
        );

    public void Dispose() => _evaluator.Dispose();
}
