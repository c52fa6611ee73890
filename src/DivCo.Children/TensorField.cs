namespace DivCo.Children;

/// <summary>One of the named tensors of a batch.</summary>
/// <param name="Shape">Shape of one row.</param>
/// <param name="IsInteger">True for int64, false for float32.</param>
public sealed record TensorField(string Name, long[] Shape, bool IsInteger)
{
    /// <summary>Size of one row.</summary>
    public int Bytes => checked((int)Shape.Aggregate((long)ValueBytes, (product, side) => product * side));

    internal int ValueBytes => IsInteger ? sizeof(long) : sizeof(float);
}
