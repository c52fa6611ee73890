using DivCo.Training.Config;
using DivCo.Training.Data;
using DivCo.Training.Tasks;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation;

/// <summary>
/// Everything that a worker needs to evaluate its trial during the training: the networks that compare images, and a task for the test split with its
/// own copy of the weights. If the worker computes the final metrics, this also includes the statistics of the real images.
/// </summary>
internal sealed class ReplicaEvaluation : IDisposable
{
    private readonly EvaluationNets _nets;
    private readonly Dataset _training;
    private readonly Lock _gate = new();
    private IReadOnlyList<RealStatistics>? _real;

    /// <summary>Opens the networks.</summary>
    /// <exception cref="EvaluationException">A setting is out of range, or a network can't be used.</exception>
    public ReplicaEvaluation(TrialEvaluation evaluation, TrainingConfig config, Dataset training, ComputeDevice device)
    {
        Evaluation = evaluation;
        _training = training;
        _nets = new EvaluationNets(evaluation.Settings, training, evaluation.CacheFolder, device);
        Task = TaskCatalog.CreateBlank(config.WithoutTraining(), evaluation.Test, device);
        Images = GeneratedImages.Create(Task, evaluation.Settings, _nets, evaluation.Test);
    }

    public TrialEvaluation Evaluation { get; }

    /// <summary>Task for the test split. It generates the images from its own copy of the weights.</summary>
    public GanTask Task { get; }

    public GeneratedImages Images { get; }

    /// <summary>
    /// Computes the metrics from the results of all calls. Can be called from any thread. If the computation fails, Metrics is empty, and LeftOut has
    /// the reason for each requested metric.
    /// </summary>
    /// <exception cref="OperationCanceledException"><paramref name="abort"/> was cancelled.</exception>
    /// <exception cref="MemoryShortageException">The GPU has run short of memory.</exception>
    public (IReadOnlyDictionary<string, double> Metrics, IReadOnlyDictionary<string, string> LeftOut) ComputeMetrics(
        Func<IEnumerable<byte[]>> results,
        CancellationToken abort
    )
    {
        var settings = Evaluation.Settings;
        try
        {
            lock (_gate)
            {
                TorchRuntime.EnterThread();
                var computed = results();
                var runner = new BatchRunner(1, abort);
                _real ??= RealStatistics.Compute(settings, _nets, _training, Evaluation.Test, runner);
                return (
                    MetricSet.Merge(MetricSets.Compute(settings, _nets, _real, Images, computed, runner)),
                    MetricSets.FindMissing(settings, _real)
                );
            }
        }
#pragma warning disable CA1031 // The checkpoint is already saved, and a retry would fail in the same way.
        catch (Exception e) when (e is not (OperationCanceledException or MemoryShortageException))
#pragma warning restore CA1031
        {
            return (new Dictionary<string, double>(), settings.Metrics.ToDictionary(metric => metric, _ => e.Message));
        }
    }

    public void Dispose()
    {
        Task.Dispose();
        _nets.Dispose();
    }
}
