using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Evaluation.FeatureNets;
using DivCo.Training.Sampling;

namespace DivCo.Training.Python;

/// <summary>The built-in networks of the metrics in PyTorch, so that a Python step needs no libtorch.</summary>
internal sealed class ChildFeatureSource(SamplingMessages messages, ChildHost host) : FeatureSource
{
    internal override ChildHost Host => host;

    internal override string HardwareClass => host.HardwareClass;

    internal override bool IsSharedByTrials => false;

    internal override IFeatureNet Open(FeatureUse use, FeatureInput form) =>
        new ChildFeatures(use, file: null, form, host);

    internal override (float[] Features, float[] Layout)[] Describe(
        TensorField field,
        bool arePhotos,
        float[] images
    ) => messages.Describe(field, arePhotos, images);
}
