using DivCo.Training.Data;
using DivCo.Training.Sampling;

namespace DivCo.Training.Python;

/// <summary>Finds the sizes that a Python step's method <c>sample</c> takes, by calling it with rows of at most twice the training's size.</summary>
/// <remarks>Only shapes and exceptions count. So the rule depends neither on the machine nor on the number of workers.</remarks>
internal sealed class SizeSearch
{
    /// <summary>The most values in any tensor that a call computes: 256 MiB in float32.</summary>
    private const long MostValues = 1 << 26;

    private readonly RowGrid _data;
    private readonly GridTensor _input;
    private readonly Func<int[], SizeTest> _test;
    private readonly SizeTest _usual;

    /// <summary>The result for each axis, with a row that is twice as long there.</summary>
    private readonly SizeTest[] _doubled;

    private SizeSearch(RowGrid data, GridTensor input, Func<int[], SizeTest> test)
    {
        _data = data;
        _input = input;
        _test = test;
        _usual = test(data.Crop);
        _doubled = [.. data.Crop.Select((crop, axis) => test(ChangeSide(axis, 2 * crop)))];
    }

    private IEnumerable<int> Axes => Enumerable.Range(0, _data.Crop.Length);

    /// <param name="test">Calls <c>sample</c> with a row of a size in cells.</param>
    public static SizeRule Run(RowGrid data, GridTensor input, Func<int[], SizeTest> test) =>
        new SizeSearch(data, input, test).CreateRule();

    private static long[]? FindShape(TensorField output, SizeTest test) =>
        test.Outputs.FirstOrDefault(other => other.Name == output.Name)?.Shape;

    private static bool HasShape(TensorField output, SizeTest test) =>
        FindShape(output, test)?.SequenceEqual(output.Shape) == true;

    private SizeRule CreateRule()
    {
        var outputs = new RowGrid(_data.Crop, [.. _usual.Outputs.Select(FindAxes).OfType<GridTensor>()]);
        var rule = new SizeRule(
            _data,
            _input,
            outputs,
            [.. Axes.Select(axis => Search(axis, outputs))],
            CountMostCells()
        )
        {
            JoinObstacle = FindJoinObstacle(outputs),
        };
        if (Axes.Select(FindRefusal).FirstOrDefault(refusal => refusal is not null) is { } first)
        {
            return rule with { Reason = first };
        }

        return AttendsToAll() ? rule with { Reason = "the cost of attention grows with the square of the size" } : rule;
    }

    /// <summary>Returns the reason why an axis must keep the training's length. Null if it needn't.</summary>
    private string? FindRefusal(int axis)
    {
        if (_doubled[axis].Failure is { } failure)
        {
            return $"the step fails on a larger row ({failure})";
        }

        var resized = _usual.Outputs.FirstOrDefault(output =>
            _data.Find(output.Name)?.Field.Shape.SequenceEqual(output.Shape) == true
            && FindDoubledAxis(output, axis) is null
        );
        return resized is null ? null : $"the sample {resized.Name} doesn't grow with its row";
    }

    private string? FindJoinObstacle(RowGrid outputs)
    {
        var irregular = _usual.Outputs.FirstOrDefault(output =>
            outputs.Find(output.Name) is null
            && Array.Exists(_doubled, test => test.Failure is null && !HasShape(output, test))
        );
        if (irregular is not null)
        {
            return $"the sample {irregular.Name} doesn't grow in proportion to its row";
        }

        return outputs.Tensors.Count == 0 ? "no sample grows with its row" : null;
    }

    /// <summary>Returns null unless a result follows all axes of the grid.</summary>
    private GridTensor? FindAxes(TensorField output)
    {
        var found = Axes.Select(axis =>
            FindRefusal(axis) is null ? FindDoubledAxis(output, axis) : GuessAxis(output, axis)
        );
        int[] own = [.. found.OfType<int>().Distinct()];
        return own.Length == _data.Crop.Length ? new(output, own) : null;
    }

    /// <summary>Returns the axis of a result that has doubled with an axis of the row. Null unless that's the only change.</summary>
    private int? FindDoubledAxis(TensorField output, int axis)
    {
        var shape = FindShape(output, _doubled[axis]);
        if (shape?.Length != output.Shape.Length)
        {
            return null;
        }

        int[] changed = [.. Enumerable.Range(0, shape.Length).Where(own => shape[own] != output.Shape[own])];
        return changed is [var only] && shape[only] == 2 * output.Shape[only] ? only : null;
    }

    /// <summary>Returns the axis at the same place from the end as in the data, if its length differs from the row's by a whole factor.</summary>
    private int? GuessAxis(TensorField output, int axis)
    {
        var model = _data.Find(output.Name) ?? _input;
        var own = model.Axes[axis] + output.Shape.Length - model.Field.Shape.Length;
        var side = output.Shape.ElementAtOrDefault(own);
        var crop = _data.Crop[axis];
        return side > 1 && (side % crop == 0 || crop % side == 0) ? own : null;
    }

    private AxisRule Search(int axis, RowGrid outputs)
    {
        var crop = _data.Crop[axis];
        var divisors = Enumerable
            .Range(1, crop)
            .Where(cells => crop % cells == 0)
            .Where(cells => outputs.Tensors.All(output => cells * output.GetSide(axis) % crop == 0));
        if (FindRefusal(axis) is not null)
        {
            return AxisRule.CreateFixed(crop, divisors.First());
        }

        // The first length is odd at each level of a network that rounds up, and the second of one that rounds down.
        var multiple = divisors.First(cells => cells == crop || (Takes(crop + cells) && Takes((2 * crop) - cells)));
        var least = multiple;
        while (least < crop && !Takes(least))
        {
            least *= 2;
        }

        return new(crop, multiple, Math.Min(least, crop));

        bool Takes(int length)
        {
            var size = ChangeSide(axis, length);
            var test = _test(size);
            return test.Failure is null && outputs.Tensors.All(output => HasShape(outputs.Resize(output, size), test));
        }
    }

    private bool AttendsToAll() =>
        Array.Exists(_doubled, test => test.Failure is null && !test.Attended.SequenceEqual(_usual.Attended));

    private long CountMostCells()
    {
        var cells = _data.Crop.Aggregate(1L, (product, side) => product * side);
        var largest = _doubled.Select(test => test.Largest / 2).Append(1).Max();
        return AttendsToAll() ? cells : cells * MostValues / largest;
    }

    private int[] ChangeSide(int axis, int length) =>
        [.. _data.Crop.Select((crop, other) => other == axis ? length : crop)];
}

/// <summary>The outcome of one call of <c>sample</c>.</summary>
/// <param name="Outputs">Empty after a failure.</param>
/// <param name="Failure">The first line of its exception. Null if there was none.</param>
/// <param name="Largest">The most values in any tensor that it has read or computed.</param>
/// <param name="Attended">The different numbers of positions over which it has computed attention or a softmax.</param>
internal sealed record SizeTest(
    IReadOnlyList<TensorField> Outputs,
    string? Failure,
    long Largest,
    IReadOnlyList<long> Attended
);
