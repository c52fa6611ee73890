using System.Text.Json.Serialization;
using Microsoft.Win32.SafeHandles;

namespace DivCo.Training.Children;

/// <summary>The messages that call a step's methods <c>sample</c> and <c>measure</c>. <c>divco/_child/evaluation/sampling.py</c> answers them.</summary>
/// <remarks>The server writes its tensors to <c>RowsFile</c>, and the child writes its own to <c>ResultsFile</c>.</remarks>
internal static class SamplingRole
{
    /// <summary>Calls <c>sample</c> on two copies of a batch's only row.</summary>
    /// <param name="Count">The most rows in a later batch, unless the child finds that it must be 1.</param>
    /// <param name="Measures">True to call <c>measure</c> too.</param>
    public sealed record ProbeSample(SafeFileHandle RowsFile, SampledRows Batch, int Count, bool Measures)
        : ChildRequest<ProbedSample>;

    /// <summary>Writes the samples of a batch's first rows.</summary>
    /// <param name="Count">Number of rows without those that only fill the batch.</param>
    /// <param name="First">Position of the batch in its series. With the seed and the series, it selects the random numbers.</param>
    /// <param name="Names">The tensors to write. Null for all.</param>
    public sealed record Sample(
        SafeFileHandle RowsFile,
        SafeFileHandle ResultsFile,
        SampledRows Batch,
        int Count,
        ulong Seed,
        int Series,
        long First,
        IReadOnlyList<string>? Names
    ) : ChildRequest<List<WrittenRow>>;

    /// <summary>Calls <c>measure</c> with a batch, and first <c>sample</c> if it needs that.</summary>
    /// <param name="Number">Counts the batches of a validation from 0. With the seed, it selects the random numbers.</param>
    public sealed record MeasureBatch(SafeFileHandle RowsFile, SampledRows Batch, ulong Seed, int Number)
        : ChildRequest<Measures>;

    /// <summary>Calls <c>measure</c> with one whole row and its sample.</summary>
    /// <param name="Outputs">The sample's tensors, which the server has written to <paramref name="ResultsFile"/>.</param>
    /// <param name="Number">Counts the rows of a validation from 0, and selects the random numbers.</param>
    public sealed record MeasureSample(
        SafeFileHandle RowsFile,
        SafeFileHandle ResultsFile,
        SampledRows Batch,
        IReadOnlyList<TensorEntry> Outputs,
        int Number
    ) : ChildRequest<Measures>;

    /// <summary>Calls <c>reduce_measures</c> with the results that <c>measure</c> has returned in this child, and then forgets them.</summary>
    public sealed record ReduceMeasures : ChildRequest<Measures>;

    /// <summary>Fails if the results of <c>measure</c> have depended on earlier batches.</summary>
    /// <param name="IsThorough">True to repeat more than two batches.</param>
    public sealed record CheckMeasures(bool IsThorough) : ChildRequest;

    /// <summary>Writes two tensors for each of some images [rows, C, H, W]: its features and its layout.</summary>
    /// <param name="WeightsFolder">The folder with ResNet18's weights. Null for the fixed filters.</param>
    public sealed record DescribeImages(
        SafeFileHandle RowsFile,
        SafeFileHandle ResultsFile,
        TensorEntry Images,
        string? WeightsFolder
    ) : ChildRequest<List<WrittenRow>>;
}

/// <summary>The rows that <c>sample</c> or <c>measure</c> gets.</summary>
[JsonDerivedType(typeof(ServedRows))]
[JsonDerivedType(typeof(LoadedRows))]
internal abstract record SampledRows;

/// <summary>Rows that the server has read.</summary>
internal sealed record ServedRows(IReadOnlyList<TensorEntry> Tensors, int Count) : SampledRows;

/// <summary>Rows of the step's own Dataset.</summary>
/// <param name="Later">The indexes of the next batches, for the loaders.</param>
/// <param name="Parts">The tensors that replace those of the only row, if the server has cut it. Otherwise empty.</param>
internal sealed record LoadedRows(
    int[] Indexes,
    bool IsHeldOut,
    IReadOnlyList<int[]> Later,
    IReadOnlyList<TensorEntry> Parts
) : SampledRows;

/// <param name="Batch">The tensors of a row of the data.</param>
/// <param name="Outputs">The tensors of a sample.</param>
/// <param name="Inputs">Names of the values that <c>sample</c> reads.</param>
/// <param name="Sized">Names of the tensors of which it reads no more than the shape.</param>
/// <param name="IsRandom">True if it draws random numbers.</param>
/// <param name="Measure">Null if <c>measure</c> wasn't called.</param>
/// <param name="Rows">The most rows that a batch may have.</param>
/// <param name="Passes">The most calls of one layer, such as 50 for 50 denoising steps. Null if none was seen.</param>
/// <param name="Tiling">Null if the step declares none.</param>
/// <param name="SampleRate">The step's attribute <c>sample_rate</c> if it's a number. Otherwise null.</param>
/// <param name="SampleRates">That attribute if it's a dictionary. Otherwise empty.</param>
/// <param name="Strings">Names of the strings of a sample.</param>
/// <param name="Fps">The step's attribute <c>fps</c>. Null unless it's a number.</param>
internal sealed record ProbedSample(
    IReadOnlyList<TensorForm> Batch,
    IReadOnlyList<TensorForm> Outputs,
    IReadOnlyList<string> Inputs,
    IReadOnlyList<string> Sized,
    bool IsRandom,
    MeasureProbe? Measure,
    int Rows,
    int? Passes,
    Tiling? Tiling,
    double? SampleRate,
    IReadOnlyDictionary<string, double> SampleRates,
    IReadOnlyList<string> Strings,
    double? Fps
);

/// <summary>The tensors of one row in a file, and its strings.</summary>
internal sealed record WrittenRow(IReadOnlyList<TensorEntry> Tensors, IReadOnlyList<RowString> Strings);
