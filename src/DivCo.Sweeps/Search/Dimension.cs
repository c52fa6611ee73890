using System.Globalization;
using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Search;

/// <summary>
/// A searched parameter as an axis of the search space. Converts values to coordinates on this axis and back. A number from a range has a coordinate
/// from 0 to 1. Coordinates are distributed uniformly, even if the numbers aren't. The coordinate of a listed value is its index; the order of the
/// list has no meaning.
/// </summary>
public sealed class Dimension
{
    private const int Digits = 6;

    private readonly ParameterSpec _parameter;
    private readonly Dictionary<Value, int> _indices = [];
    private readonly double _step;

    public Dimension(string path, ParameterSpec parameter)
    {
        Path = path;
        _parameter = parameter;
        for (var index = 0; index < parameter.Values.Count; index++)
        {
            _indices.TryAdd(parameter.Values[index], index);
        }

        _step = parameter switch
        {
            { HasStep: true } => parameter.Step,
            { Distribution: Distributions.IntUniform } => 1,
            _ => 0,
        };
        Steps =
            _step > 0
                ? (long)
                    Math.Min(
                        ParameterPath.MaxExactInteger,
                        Math.Floor(((parameter.Max - parameter.Min) / _step) + 1e-9) + 1
                    )
                : 0;
    }

    /// <summary>Path below trial, such as <c>tau</c>.</summary>
    public string Path { get; }

    /// <summary>Number of listed values. 0 if the parameter is a number from a range.</summary>
    public int Categories => _parameter.Values.Count;

    /// <summary>Number of different values that can be drawn. <see cref="long.MaxValue"/> if the parameter can be any number in a range.</summary>
    public long Count =>
        this switch
        {
            { Categories: > 0 } => Categories,
            { Steps: > 0 } => Steps,
            { Parameter.Distribution: Distributions.IntLogUniform } => (long)(_parameter.Max - _parameter.Min) + 1,
            _ => long.MaxValue,
        };

    internal ParameterSpec Parameter => _parameter;

    /// <summary>Number of values in a range with steps. 0 if there are no steps.</summary>
    private long Steps { get; }

    /// <summary>Returns the value at a coordinate: the index of a listed value, or a number in [0, 1].</summary>
    /// <remarks>
    /// Fractions are rounded to 6 significant digits, so that they are easy to read and don't depend on the last bit of a logarithm.
    /// </remarks>
    public Value ValueAt(double coordinate)
    {
        if (Categories > 0)
        {
            return _parameter.Values[Math.Clamp((int)coordinate, 0, Categories - 1)];
        }

        var number = NumberAt(Math.Clamp(coordinate, 0, 1));
        return ToValue(Math.Clamp(number, _parameter.Min, _parameter.Max));
    }

    /// <summary>Converts a number of the range. An argument has no type of its own, so the distribution decides between int and float.</summary>
    public Value ToValue(double number) =>
        ArgumentValue.IsAt(Path) && !Distributions.IsWhole(_parameter.Distribution)
            ? ArgumentValue.ForFloat(number)
            : Value.ForNumber(number);

    /// <summary>Returns the value that the user has given to one of the first trials. Null if the search chooses it.</summary>
    public Value? FindFirst(int place) =>
        _parameter.Initial.ElementAtOrDefault(place) switch
        {
            { } value when Categories == 0 => ToValue(ArgumentValue.ToNumber(value)!.Value),
            var listed => listed,
        };

    /// <summary>Returns one of the possible values by its index, from 0 to <see cref="Count"/> - 1.</summary>
    internal Value ValueOf(long number) =>
        this switch
        {
            { Categories: > 0 } => _parameter.Values[(int)number],
            { Steps: > 0 } => ValueAt((number + 0.5) / Steps),
            _ => ToValue(_parameter.Min + number),
        };

    /// <summary>Returns the coordinate of a value. Null if the search can't draw the value.</summary>
    public double? CoordinateOf(Value value)
    {
        if (Categories > 0)
        {
            return _indices.TryGetValue(value, out var index) ? index : null;
        }

        var min = _parameter.Min;
        var max = _parameter.Max;
        if (ArgumentValue.ToNumber(value) is not { } number || !(number >= min && number <= max))
        {
            return null;
        }

        if (Steps > 0)
        {
            // Each step has an equal part of [0, 1]. Its coordinate is the middle of that part.
            var step = Math.Min(Math.Floor(((number - min) / _step) + 0.5), Steps - 1);
            return (step + 0.5) / Steps;
        }

        return _parameter.Distribution switch
        {
            Distributions.IntLogUniform => LogarithmicPlace(number, min - 0.5, max + 0.5),
            Distributions.LogUniform => LogarithmicPlace(number, min, max),
            _ => (number - min) / (max - min),
        };
    }

    /// <summary>Converts a uniform random number into a coordinate.</summary>
    internal double CoordinateFrom(double uniform) =>
        Categories > 0 ? Math.Min(Math.Floor(uniform * Categories), Categories - 1) : uniform;

    private static double LogarithmicPlace(double number, double min, double max) =>
        Exact.Ln(number / min) / Exact.Ln(max / min);

    /// <summary>Returns the number at a coordinate of the range. Rounding may move the number slightly beyond min or max.</summary>
    private double NumberAt(double coordinate)
    {
        var min = _parameter.Min;
        var max = _parameter.Max;
        if (Steps > 0)
        {
            return Round(min + (_step * Math.Min(Math.Floor(coordinate * Steps), Steps - 1)));
        }

        return _parameter.Distribution switch
        {
            Distributions.IntLogUniform => Math.Floor(
                (min - 0.5) * Exact.Exp(coordinate * Exact.Ln((max + 0.5) / (min - 0.5))) + 0.5
            ),
            Distributions.LogUniform => Round(min * Exact.Exp(coordinate * Exact.Ln(max / min))),
            _ => Round(min + (coordinate * (max - min))),
        };
    }

    private static double Round(double number) =>
        Math.Floor(number) == number
            ? number
            : double.Parse(number.ToString("G" + Digits, CultureInfo.InvariantCulture), CultureInfo.InvariantCulture);
}
