namespace DivCo.Training.Children;

/// <summary>The results of a Python step's method <c>measure</c> for one batch, or those of <c>reduce_measures</c>.</summary>
/// <param name="Numbers">The mean of each result. A batch has none if the step reduces its results, because those stay in the child.</param>
/// <param name="BadPlaces">For a result that has a value for each row, the place in the batch of the first one that isn't finite.</param>
internal sealed record Measures(IReadOnlyDictionary<string, double> Numbers, IReadOnlyDictionary<string, int> BadPlaces)
{
    public static Measures None { get; } = new(new Dictionary<string, double>(), new Dictionary<string, int>());
}
