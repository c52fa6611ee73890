using DivCo.Images;

namespace DivCo.Workers;

/// <summary>The choices of <c>divco generate</c>.</summary>
public sealed record GenerationRequest
{
    public const int MaxCount = 1_000_000;

    /// <summary>The most unusable files that a message names.</summary>
    public const int MaxNamed = 5;

    /// <summary>Names or numbers of conditions. Empty for a few representative ones.</summary>
    public required IReadOnlyList<string> Conditions { get; init; }

    /// <summary>The part of the data set for conditions that are images.</summary>
    public required Split Split { get; init; }

    /// <summary>Images or folders to translate. Empty to take the conditions of the data set.</summary>
    public required IReadOnlyList<string> Inputs { get; init; }

    /// <summary>The half of each file that is the input: left or right. Null for the whole file.</summary>
    public required string? InputHalf { get; init; }

    /// <summary>True if the inputs belong to the second of two domains.</summary>
    public required bool IsFromB { get; init; }

    /// <summary>True if the inputs get the model's size.</summary>
    public required bool ScalesInputs { get; init; }

    /// <summary>The number of images for each condition. 0 for the usual one.</summary>
    public required int Count { get; init; }

    /// <summary>True for a path between latents instead of independent ones.</summary>
    public required bool IsWalk { get; init; }

    /// <summary>A file with the latents for every condition. Null to draw them.</summary>
    public required string? LatentsFile { get; init; }

    /// <summary>An image whose encoding is the only latent. Null for none.</summary>
    public required string? StyleFile { get; init; }

    /// <summary>The factor for all latents.</summary>
    public required float Truncation { get; init; }

    /// <summary>Null for the trial's own seed.</summary>
    public required ulong? Seed { get; init; }
}
