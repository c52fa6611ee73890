using DivCo.Training.Data;

namespace DivCo.Training.Export;

/// <summary>The results that the server needs of a series of rows or samples. Each number counts from the start of the series.</summary>
internal sealed record SampleRequest
{
    public const long All = long.MaxValue;

    /// <summary>Number of rows whose tensors the child returns.</summary>
    public long Kept { get; init; }

    /// <summary>Names of these tensors. Null for all.</summary>
    public IReadOnlyList<string>? Names { get; init; }

    /// <summary>Number of samples for which the child calls <c>measure</c>.</summary>
    public long Measured { get; init; }

    /// <summary>Number of rows whose <see cref="Images"/> the child describes for the default metric.</summary>
    public long Described { get; init; }

    /// <summary>Each image, with the file of ResNet18's weights, or with null for the fixed filters.</summary>
    public IReadOnlyList<(TensorField Field, string? Weights)> Images { get; init; } = [];
}
