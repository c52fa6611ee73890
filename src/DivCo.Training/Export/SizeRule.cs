using DivCo.Training.Data;

namespace DivCo.Training.Export;

/// <summary>The sizes of rows that a sampler takes. All sizes are in cells.</summary>
/// <param name="Data">The tensors of a row.</param>
/// <param name="Input">The smallest of them that the sampler reads. Users name sizes in its values.</param>
/// <param name="Outputs">The results that grow in proportion to the row.</param>
/// <param name="MostCells">The largest row that one call should get, unless the training's rows are larger.</param>
internal sealed record SizeRule(
    RowGrid Data,
    GridTensor Input,
    RowGrid Outputs,
    IReadOnlyList<AxisRule> Axes,
    long MostCells
)
{
    /// <summary>Completes "tiles are needed, because".</summary>
    public string Reason { get; init; } = "larger ones would need too much memory";

    /// <summary>The reason why the results of tiles can't be joined. Null if they can.</summary>
    public string? JoinObstacle { get; init; }

    /// <summary>The reason why the sampler can't translate rows of other sizes, neither at once nor in tiles. Null if it can.</summary>
    public string? Obstacle => JoinObstacle is not null && Axes.Any(axis => axis.IsFixed) ? Reason : null;

    /// <summary>Returns the rule of a built-in generator, whose results have the size of its input.</summary>
    /// <param name="sides">See <see cref="Tasks.GanTask.InputSides"/>.</param>
    public static SizeRule ForBuiltIn(
        RowGrid data,
        GridTensor input,
        IEnumerable<TensorField> outputs,
        (int Least, int Multiple)? sides,
        long mostPixels
    )
    {
        var axes = data.Crop.Select(crop =>
            sides is var (least, multiple) ? new AxisRule(crop, multiple, least) : AxisRule.CreateFixed(crop, 1)
        );
        var results = outputs.Select(output => new GridTensor(output, input.Axes));
        var rule = new SizeRule(data, input, new(data.Crop, [.. results]), [.. axes], mostPixels);
        return sides is null ? rule with { Reason = "the generator takes no other size" } : rule;
    }

    /// <summary>Formats cells as values of the input, such as "256 x 384".</summary>
    public string Format(IEnumerable<int> cells) => string.Join(" x ", Data.Scale(Input, [.. cells]));
}

/// <summary>The lengths that a sampler takes along one axis, in cells.</summary>
/// <param name="Crop">The length of the training's rows.</param>
/// <param name="Multiple">Lengths and starts of tiles must be multiples of it.</param>
internal sealed record AxisRule(int Crop, int Multiple, int Least)
{
    /// <summary>True if the sampler only takes <see cref="Crop"/>.</summary>
    public bool IsFixed { get; private init; }

    public static AxisRule CreateFixed(int crop, int multiple) => new(crop, multiple, crop) { IsFixed = true };

    /// <summary>Rounds a length up to a multiple, and to the least one.</summary>
    public int RoundUp(int length) => Math.Max(Least, (length + Multiple - 1) / Multiple * Multiple);

    /// <summary>Rounds a length down to a multiple, but not below the least one.</summary>
    public int RoundDown(int length) => Math.Max(Least, length / Multiple * Multiple);
}
