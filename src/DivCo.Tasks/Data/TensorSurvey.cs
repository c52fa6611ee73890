namespace DivCo.Tasks.Data;

/// <summary>One tensor of the rows that a <see cref="DataSurvey"/> has read.</summary>
/// <param name="Shape">Shape of one row.</param>
public sealed record TensorSurvey(string Name, string Type, long[] Shape, double Min, double Max)
{
    public override string ToString() =>
        $"{Name} [{string.Join(", ", Shape)}] {Type} from {Round(Min)} to {Round(Max)}";

    /// <summary>Rounds to three digits of the larger end, so that a value near 0 doesn't get an exponent.</summary>
    private string Round(double value)
    {
        const int MostDecimals = 15;
        var size = Math.Max(Math.Abs(Min), Math.Abs(Max));
        var decimals = (int)Math.Clamp(2 - Math.Floor(Math.Log10(size)), 0, MostDecimals);
        return $"{Math.Round(value, decimals) + 0.0}"; // adding 0 turns -0 into 0
    }
}
