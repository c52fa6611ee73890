using DivCo.Images;
using DivCo.Tasks.Evaluation;
using DivCo.Tasks.Torch;

namespace DivCo.Training.Tests.Evaluation.KnownAnswers;

/// <summary>The default metric of images that imitate a generator.</summary>
internal sealed class ImitationJudge(Dataset training, Dataset? heldOut, CancellationToken abort)
{
    private readonly Judge _judge = new(new(training), heldOut is null ? null : new(heldOut), abort);

    public MetricSet Judge(StandIn images)
    {
        TorchRuntime.Initialise();
        return _judge.PrepareMetrics(
            new StandInSampler(training, new DeviceFeatureSource(ComputeDevice.Cpu), images),
            seed: 0
        )();
    }
}
