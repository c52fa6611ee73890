using static TorchSharp.torch;
using static TorchSharp.torch.nn;
using static TorchSharp.torch.nn.functional;

namespace ResNet;

/// <summary>The terms of an auxiliary classifier (Odena et al., ICML 2017). divco fills in their parameters by name.</summary>
public sealed class ClassifierLosses() : Module(nameof(ClassifierLosses))
{
    /// <summary>The term d_class: the classifier learns from real images.</summary>
    public static Tensor DiscriminatorClass(ProjectionCritic discriminator, Tensor realFeatures, Tensor conditions) =>
        cross_entropy(discriminator.Classify(realFeatures), conditions);

    /// <summary>The term g_class: the generator draws images whose class it recognises.</summary>
    public static Tensor GeneratorClass(ProjectionCritic discriminator, Tensor fakeFeatures, Tensor conditions) =>
        cross_entropy(discriminator.Classify(fakeFeatures), conditions);
}
