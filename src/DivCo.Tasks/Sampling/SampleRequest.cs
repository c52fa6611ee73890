namespace DivCo.Tasks.Sampling;

/// <summary>The settings for a series of samples.</summary>
/// <param name="Names">Names of the images to generate. <see cref="Sampler.Latents"/> adds the latents.</param>
internal sealed record SampleRequest(ulong Seed, IReadOnlyList<string> Names)
{
    /// <summary>True for the latents of pictures, which <c>divco generate</c> draws too. Metrics have others.</summary>
    public bool IsShown { get; init; }
}
