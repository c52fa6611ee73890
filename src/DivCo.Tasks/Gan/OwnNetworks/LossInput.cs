namespace DivCo.Tasks.Gan;

/// <summary>The values that a user's loss term can take. Its parameters have these names, so never rename one.</summary>
internal enum LossInput
{
    Reals,
    Fakes,
    Conditions,
    Latents,
    RealLogits,
    FakeLogits,
    RealFeatures,
    FakeFeatures,
    RealOutputs,
    FakeOutputs,
    Generator,
    Discriminator,
    Step,
}
