using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;

namespace DivCo.Sweeps.Search;

/// <summary>A search space. Its dimensions are sorted by path, regardless of their order in the spec.</summary>
public sealed class SearchSpace
{
    private readonly Func<IReadOnlyDictionary<string, Value>, IReadOnlySet<string>>? _used;

    /// <param name="parameters">Parameters by path below trial.</param>
    /// <param name="used">Returns the parameters that a trial with the given values uses. Null if every trial uses all of them.</param>
    public SearchSpace(
        IEnumerable<KeyValuePair<string, ParameterSpec>> parameters,
        Func<IReadOnlyDictionary<string, Value>, IReadOnlySet<string>>? used = null
    )
    {
        Dimensions =
        [
            .. parameters
                .OrderBy(entry => entry.Key, StringComparer.Ordinal)
                .Select(entry => new Dimension(entry.Key, entry.Value)),
        ];
        _used = used;
    }

    public IReadOnlyList<Dimension> Dimensions { get; }

    /// <summary>
    /// Number of combinations of values. <see cref="long.MaxValue"/> if there are more, or if any number of a range can be drawn.
    /// </summary>
    public long Combinations =>
        Dimensions.Aggregate(1L, (size, dimension) =>
            size > long.MaxValue / dimension.Count ? long.MaxValue : size * dimension.Count
        );

    /// <summary>Returns the combination with this number. The last parameter in ordinal order changes fastest.</summary>
    /// <param name="number">From 0 to <see cref="Combinations"/> - 1.</param>
    public IReadOnlyDictionary<string, Value> Combination(long number)
    {
        var values = new SortedDictionary<string, Value>(StringComparer.Ordinal);
        foreach (var dimension in Dimensions.Reverse())
        {
            values[dimension.Path] = dimension.ValueOf(number % dimension.Count);
            number /= dimension.Count;
        }

        return values;
    }

    /// <summary>Returns the parameters of the trial at these coordinates, without those that it doesn't use.</summary>
    /// <param name="coordinates">One coordinate for each dimension.</param>
    public IReadOnlyDictionary<string, Value> ValuesAt(IReadOnlyList<double> coordinates)
    {
        var values = new SortedDictionary<string, Value>(StringComparer.Ordinal);
        for (var j = 0; j < Dimensions.Count; j++)
        {
            if (!double.IsNaN(coordinates[j]))
            {
                values[Dimensions[j].Path] = Dimensions[j].ValueAt(coordinates[j]);
            }
        }

        if (_used is not null)
        {
            var used = _used(values);
            foreach (var path in values.Keys.Where(path => !used.Contains(path)).ToList())
            {
                values.Remove(path);
            }
        }

        return values;
    }

    /// <summary>Returns the parameters of a random trial. Each attempt gives another one.</summary>
    public IReadOnlyDictionary<string, Value> DrawValues(Draws draws, int attempt) =>
        ValuesAt([
            .. Dimensions.Select(
                (dimension, j) => dimension.CoordinateFrom(draws.Uniform((attempt * Dimensions.Count) + j))
            ),
        ]);

    /// <summary>Replaces the values of a proposal with those that the user has given to the trial at this place.</summary>
    public Proposal ApplyFirst(Proposal proposal, ulong seed, int place)
    {
        var given = Dimensions.Where(dimension => dimension.FindFirst(place) is not null).ToList();
        if (given.Count == 0)
        {
            return proposal;
        }

        // The given values may use parameters that the proposal doesn't.
        var spread = QuasiRandomMethod.Coordinates(this, seed, place);
        var values = Dimensions
            .Zip(spread, (dimension, coordinate) => (dimension.Path, Value: dimension.ValueAt(coordinate)))
            .ToDictionary(one => one.Path, one => proposal.Parameters.GetValueOrDefault(one.Path) ?? one.Value);
        given.ForEach(dimension => values[dimension.Path] = dimension.FindFirst(place)!);
        var used = _used?.Invoke(values);
        var paths = given.Select(one => one.Path).Where(path => used?.Contains(path) != false);
        var names = string.Join(", ", paths.Select(path => ArgumentValue.ShortenPath(path, values.Keys)));
        return new(
            values.Where(value => used?.Contains(value.Key) != false).ToDictionary(),
            given.Count == Dimensions.Count
                ? $"has the first values of {names}"
                : $"has the first values of {names}; the others: {proposal.Reason}"
        );
    }

    /// <summary>Returns the point of a trial with these values. Null if the trial uses a value that the space doesn't have.</summary>
    public Point? Locate(IReadOnlyDictionary<string, Value> values)
    {
        var used = _used?.Invoke(values);
        var coordinates = new double[Dimensions.Count];
        for (var j = 0; j < coordinates.Length; j++)
        {
            var path = Dimensions[j].Path;
            if (!values.TryGetValue(path, out var value) || used?.Contains(path) == false)
            {
                coordinates[j] = double.NaN;
            }
            else if (Dimensions[j].CoordinateOf(value) is { } coordinate)
            {
                coordinates[j] = coordinate;
            }
            else
            {
                return null;
            }
        }

        return new Point(coordinates);
    }

    /// <summary>
    /// Returns the point of the trial at these coordinates. The point's own coordinates may differ: numbers are rounded, and
    /// unused parameters are NaN.
    /// </summary>
    internal Point PointAt(IReadOnlyList<double> coordinates) => Locate(ValuesAt(coordinates))!;
}
