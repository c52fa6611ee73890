namespace DivCo.Workers;

/// <summary>The result of <c>divco generate</c>.</summary>
/// <param name="Grid">The path of the picture with all images.</param>
/// <param name="Animation">The path of the animated picture. Null unless the latents were a walk.</param>
/// <param name="Images">The number of the written images.</param>
/// <param name="Scaled">The number of the inputs that got another size.</param>
/// <param name="LeftOut">A reason for each file or folder that wasn't translated.</param>
public sealed record GeneratedFiles(
    string Folder,
    string Grid,
    string? Animation,
    long Images,
    int Scaled,
    IReadOnlyList<string> LeftOut
)
{
    /// <summary>False if all inputs were left out.</summary>
    public required bool HasUsableConditions { get; init; }
}
