using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>One of the two places that a user's module can take.</summary>
/// <param name="Name">The start of its tensors' names in a checkpoint.</param>
/// <param name="Path">The field that names its class.</param>
/// <param name="Base">The type from which its class derives.</param>
/// <param name="Signature">Describes <paramref name="Base"/> for users.</param>
/// <param name="Number">Selects its part of a random stream.</param>
internal sealed record NetworkRole(string Name, string Path, Type Base, string Signature, uint Number)
{
    public static readonly NetworkRole Generator = new(
        "generator",
        OwnNetworkFields.Generator,
        typeof(nn.Module<Tensor, Tensor, Tensor>),
        "Module<Tensor, Tensor, Tensor>, from latents and conditions to images",
        Number: 0
    );

    public static readonly NetworkRole Discriminator = new(
        "discriminator",
        OwnNetworkFields.Discriminator,
        typeof(nn.Module<Tensor, Tensor, (Tensor, Tensor)>),
        "Module<Tensor, Tensor, (Tensor, Tensor)>, from images and conditions to logits and features",
        Number: 1
    );

    public static IReadOnlyList<NetworkRole> All { get; } = [Generator, Discriminator];

    /// <summary>Returns the class that a trial names for this place. Null if it has the built-in network.</summary>
    public string? FindClass(ModelConfig model) => this == Generator ? model.Generator : model.Discriminator;
}
