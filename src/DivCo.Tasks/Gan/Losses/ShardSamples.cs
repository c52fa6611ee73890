using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>The samples of a shard, as the task passes them to the terms of its loss.</summary>
/// <param name="Code">
/// Returns one latent for each condition, and the images generated from these latents. The argument is 0 for the queries and 1 for the second
/// latents. Row i belongs to condition i. Null if the shard holds no queries.
/// </param>
/// <param name="Latents">
/// Returns the latents that a network estimates from images, and the true latents, from which the images were generated.
/// </param>
internal sealed record ShardSamples(
    Func<int, (Tensor Images, Tensor Latents)>? Code,
    Func<(Tensor Found, Tensor Drawn)> Latents
);
