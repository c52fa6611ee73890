using DivCo.Training.Children;
using DivCo.Training.Data;

namespace DivCo.Training.Sampling;

/// <summary>The place where the built-in networks of the metrics run: libtorch in this process, or a child Python.</summary>
public abstract class FeatureSource
{
    internal const string ResNetFile = "resnet18.weights";

    /// <summary>The place for children that run other networks, or a user's metrics.</summary>
    internal abstract ChildHost Host { get; }

    /// <summary>The class of the device that computes the features.</summary>
    internal abstract string HardwareClass { get; }

    /// <summary>True if <see cref="Describe"/> gives the same bits in all trials of this process, so that they can share its results.</summary>
    internal abstract bool IsSharedByTrials { get; }

    /// <summary>Opens the built-in network for some images.</summary>
    internal abstract IFeatureNet Open(FeatureUse use, FeatureInput form);

    /// <summary>Returns the features and the layout of each image, for the default metric. All sources agree on them within rounding.</summary>
    /// <param name="field">The shape of one image, [C, H, W].</param>
    /// <param name="arePhotos">True for ResNet18, and false for the fixed filters.</param>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    internal abstract (float[] Features, float[] Layout)[] Describe(TensorField field, bool arePhotos, float[] images);
}
