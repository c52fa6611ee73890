using System.Numerics;
using System.Runtime.CompilerServices;
using static TorchSharp.torch;

namespace DivCo.Losses;

/// <summary>Checks of arguments. Without them, libtorch would broadcast many wrong shapes into a wrong loss.</summary>
internal static class Require
{
    public static T Positive<T>(T number, [CallerArgumentExpression(nameof(number))] string name = "")
        where T : INumber<T> =>
        number > T.Zero && T.IsFinite(number)
            ? number
            : throw new ArgumentOutOfRangeException(name, $"expected a finite number above 0, found {number}");

    public static void RowForEach(
        Tensor tensor,
        Tensor latents,
        [CallerArgumentExpression(nameof(tensor))] string name = ""
    )
    {
        using var scope = new FormulaScope(tensor, latents);
        var rows = latents.shape[0];
        if (tensor.shape is not [var found, ..] || found != rows)
        {
            throw new ArgumentException($"expected {rows} rows, one for each latent, found {Format(tensor)}", name);
        }
    }

    public static void Blocks(Tensor tensor, int blocks, [CallerArgumentExpression(nameof(tensor))] string name = "")
    {
        using var scope = new FormulaScope(tensor);
        if (tensor.shape is not [> 0 and var rows, _, ..] || rows % blocks != 0)
        {
            throw new ArgumentException(
                $"expected the shape [{blocks} * queries, features], found {Format(tensor)}",
                name
            );
        }
    }

    public static void SameShape(
        Tensor tensor,
        Tensor other,
        [CallerArgumentExpression(nameof(tensor))] string name = ""
    )
    {
        using var scope = new FormulaScope(tensor, other);
        if (!tensor.shape.SequenceEqual(other.shape))
        {
            throw new ArgumentException($"expected the shape {Format(other)}, found {Format(tensor)}", name);
        }
    }

    public static void FullPrecision(Tensor tensor, [CallerArgumentExpression(nameof(tensor))] string name = "")
    {
        using var scope = new FormulaScope(tensor);
        if (tensor.dtype is not (ScalarType.Float32 or ScalarType.Float64))
        {
            throw new ArgumentException(
                $"expected latents in Float32 or Float64, found {tensor.dtype}, which would round a positive to its query",
                name
            );
        }
    }

    private static string Format(Tensor tensor) => $"[{string.Join(", ", tensor.shape)}]";
}
