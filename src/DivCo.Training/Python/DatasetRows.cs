using DivCo.Training.Children;
using DivCo.Training.Data;
using DivCo.Training.Sampling;
using DivCo.Training.Settings;

namespace DivCo.Training.Python;

/// <summary>The rows of a Python step's Dataset for samples and metrics. Only its child can read them.</summary>
internal static class DatasetRows
{
    /// <summary>The rows of a Dataset whose shapes are compared, in each split.</summary>
    private const int ComparedRows = 4;

    /// <summary>The same for the training rows of a <c>batch_sampler</c>. Buckets often lie one after the other.</summary>
    private const int ComparedSampledRows = 64;

    private const int MaxNameLength = 200;

    /// <summary>Returns the training rows or the held-out ones. Null if there are none of that kind.</summary>
    /// <param name="getStep">Returns the step. Its child may change between two calls.</param>
    /// <param name="config">With <c>validation_megapixels: 0</c>, the rows stay as the Dataset returns them.</param>
    /// <param name="cancel">Ends a wait for the child.</param>
    public static DataRows? Find(
        Func<PythonStep> getStep,
        bool areHeldOut,
        TrainingConfig config,
        CancellationToken cancel
    )
    {
        var rows = getStep().Definition.Rows;
        var count = areHeldOut ? 0 : rows?.Count;
        return count > 0 ? new(count.Value, areHeldOut, Read, AskName, InferGrid) : null;

        RowGrid? InferGrid()
        {
            if (!areHeldOut || config.ValidationMegapixels == 0)
            {
                return null;
            }

            var first = ListFields([0], isHeldOut: false);
            var grid = RowGrid.Infer(first, ListFields(ListFirst(count!.Value), isHeldOut: true));

            // If the training's rows differ too, it has no size to which a row could be cut.
            return grid is not null && ListFields(ChooseCompared(rows!), isHeldOut: false).TrueForAll(IsAsFirst)
                ? grid
                : null;

            bool IsAsFirst(TensorField field) =>
                first.Exists(one => one.Name == field.Name && one.Shape.SequenceEqual(field.Shape));
        }

        List<TensorField> ListFields(IEnumerable<int> indexes, bool isHeldOut) =>
            [.. from index in indexes from tensor in ReadSplit([index], isHeldOut, names: null)[0] select tensor.Field];

        string AskName(int index)
        {
            var step = getStep();
            using var loan = step.Borrow(cancel);
            var name = step.Child.Call(new DatasetRole.NameRow(index, areHeldOut));
            return name[..Math.Min(name.Length, MaxNameLength)];
        }

        List<IReadOnlyList<RowTensor>> Read(IReadOnlyList<int> indexes, IReadOnlyList<string>? names) =>
            ReadSplit(indexes, areHeldOut, names);

        List<IReadOnlyList<RowTensor>> ReadSplit(
            IReadOnlyList<int> indexes,
            bool isHeldOut,
            IReadOnlyList<string>? names
        )
        {
            var step = getStep();
            using var loan = step.Borrow(cancel);
            using var messages = new SamplingMessages(step.Child);
            return messages.ReadRows(indexes, isHeldOut, names);
        }
    }

    private static IEnumerable<int> ListFirst(int count) => Enumerable.Range(0, Math.Min(count, ComparedRows));

    private static IEnumerable<int> ChooseCompared(RowsDefinition rows) =>
        rows.HasSampler
            ? ShardedSampler.Order(seed: 0, epoch: 0, rows.Count).Take(ComparedSampledRows)
            : ListFirst(rows.Count);
}
