namespace DivCo.Training.Data;

/// <summary>One tensor of the rows that a <see cref="DataSurvey"/> has read, as a step gets it.</summary>
/// <param name="Shape">Shape of one row. Null if the rows differ.</param>
/// <param name="Min">The lowest finite value. Above <paramref name="Max"/> if there is none.</param>
public sealed record TensorSurvey(string Name, string Type, long[]? Shape, double Min, double Max)
{
    /// <summary>Returns a text such as "from -1 to 0.98".</summary>
    public string DescribeValues() => Min <= Max ? $"from {Round(Min)} to {Round(Max)}" : "without finite values";

    public override string ToString()
    {
        var shape = Shape is null ? "of several shapes," : $"[{string.Join(", ", Shape)}]";
        return $"{Name} {shape} {Type} {DescribeValues()}";
    }

    /// <summary>Rounds to three digits of the larger end, so that a value near 0 doesn't get an exponent.</summary>
    private string Round(double value)
    {
        const int MostDecimals = 15;
        var size = Math.Max(Math.Abs(Min), Math.Abs(Max));
        var decimals = (int)Math.Clamp(2 - Math.Floor(Math.Log10(size)), 0, MostDecimals);
        return $"{Math.Round(value, decimals) + 0.0}"; // adding 0 turns -0 into 0
    }
}
