using DivCo.Children;

namespace DivCo.Tasks.Sampling;

/// <summary>The place where the built-in networks of the metrics run.</summary>
public abstract class FeatureSource
{
    internal const string ResNetFile = "resnet18.weights";

    /// <summary>The place for children that run other networks, or a user's metrics.</summary>
    internal abstract ChildHost Host { get; }

    /// <summary>The class of the device that computes the features.</summary>
    internal abstract string HardwareClass { get; }

    /// <summary>Opens the built-in network for some images.</summary>
    internal abstract IFeatureNet Open(FeatureUse use, FeatureInput form);

    /// <summary>Returns the features and the layout of each image, for the default metric.</summary>
    /// <param name="images">[images, C, H, W] in [-1, 1].</param>
    internal abstract (float[] Features, float[] Layout)[] Describe(FeatureInput form, float[] images);
}
