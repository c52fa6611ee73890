using System.Runtime.CompilerServices;
using DivCo.Sweeps.Settings;
using static TorchSharp.torch;

namespace DivCo.Tasks.Gan;

/// <summary>One of the places that a user's module can take.</summary>
/// <param name="Name">The start of its tensors' names in a checkpoint.</param>
/// <param name="Path">The field that names its class.</param>
/// <param name="Fits">Returns true for a class that can take the place.</param>
/// <param name="Signature">Describes such a class for users.</param>
/// <param name="Number">Selects its part of a random stream.</param>
internal sealed record NetworkRole(string Name, string Path, Func<Type, bool> Fits, string Signature, uint Number)
{
    public static readonly NetworkRole Generator = new(
        "generator",
        OwnNetworkFields.Generator,
        type => type.IsAssignableTo(typeof(nn.Module<Tensor, Tensor, Tensor>)),
        "a generator must be a Module<Tensor, Tensor, Tensor>, from latents and conditions to images",
        Number: 0
    );

    public static readonly NetworkRole Discriminator = new(
        "discriminator",
        OwnNetworkFields.Discriminator,
        type => FindTupleModule(type) is not null,
        "a discriminator must be a Module<Tensor, Tensor, (Tensor, Tensor)>, from images and conditions to logits and features, which more tensors may follow",
        Number: 1
    );

    public static readonly NetworkRole Losses = new(
        "losses",
        OwnNetworkFields.Losses,
        type => type.IsAssignableTo(typeof(nn.Module)),
        "the class of your loss terms must be a Module",
        Number: 2
    );

    public static IReadOnlyList<NetworkRole> Networks { get; } = [Generator, Discriminator];

    public static IReadOnlyList<NetworkRole> All { get; } = [.. Networks, Losses];

    /// <summary>Returns the base class of a module that gets two tensors, and returns a tuple of two to seven. Null if a class has none.</summary>
    public static Type? FindTupleModule(Type? type) =>
        type switch
        {
            null => null,
            { GenericTypeArguments: [_, _, { GenericTypeArguments: [_, _, ..] items } tuple] }
                when tuple.IsAssignableTo(typeof(ITuple))
                    && Array.TrueForAll(items, item => item == typeof(Tensor))
                    && type == typeof(nn.Module<,,>).MakeGenericType(typeof(Tensor), typeof(Tensor), tuple) => type,
            _ => FindTupleModule(type.BaseType),
        };

    /// <summary>Returns the class that a trial names for this place. Null if it names none.</summary>
    public string? FindClass(ModelConfig model) =>
        Path switch
        {
            OwnNetworkFields.Generator => model.Generator,
            OwnNetworkFields.Discriminator => model.Discriminator,
            _ => model.Losses,
        };
}
