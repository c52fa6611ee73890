using DivCo.Training.Children;
using DivCo.Training.Settings;
using DivCo.Training.Torch;

namespace DivCo.Training.Evaluation.FeatureNets;

/// <summary>The choice of an evaluation's network, and of the process in which it runs.</summary>
internal static class FeatureNet
{
    /// <summary>The most features for comparing distributions. The Frechet distance decomposes square matrices of this size.</summary>
    public const int MostFeatures = 4096;

    /// <summary>Opens a network. One in a child is tried on such images at once.</summary>
    /// <param name="file">Null for the built-in network.</param>
    /// <param name="device">The device of a built-in network. Null if this process has no libtorch: a child then runs that network too.</param>
    /// <param name="host">The place for the network's children.</param>
    /// <exception cref="EvaluationException">The network can't be used. The message names it, the problem and what to do.</exception>
    /// <exception cref="ChildException">The child has ended, or its device has failed.</exception>
    public static IFeatureNet Open(
        FeatureUse use,
        ModuleFile? file,
        ImageForm images,
        ComputeDevice? device,
        ChildHost host
    ) =>
        file is null && device is not null
            ? new DeviceFeatures(use, images, device)
            : new ChildFeatures(use, file, images, host);
}
