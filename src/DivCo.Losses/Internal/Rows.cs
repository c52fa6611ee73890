using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>Operations on the rows of a batch.</summary>
internal static class Rows
{
    /// <summary>Returns the rows 0, n, 2n and so on.</summary>
    public static Tensor TakeEvery(this Tensor rows, int n)
    {
        using var scope = new FormulaScope(rows);
        return scope.Keep(rows.slice(0, 0, rows.shape[0], n));
    }

    /// <summary>Repeats all rows as a block: 1, 2, 1, 2.</summary>
    public static Tensor RepeatRows(this Tensor rows, int times)
    {
        using var scope = new FormulaScope(rows);
        return scope.Keep(cat([.. Enumerable.Repeat(rows, times)]));
    }

    /// <summary>Flattens each row, and widens it to at least float32. In half precision, similar vectors would be equal.</summary>
    public static Tensor ToVectors(this Tensor rows)
    {
        using var scope = new FormulaScope(rows);
        var vectors = rows.flatten(1);
        return scope.Keep(rows.dtype is ScalarType.Float32 or ScalarType.Float64 ? vectors : vectors.to(float32));
    }
}
