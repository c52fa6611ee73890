using System.Runtime.Intrinsics;
using DivCo.Tasks.Kernels;

namespace DivCo.Training.Tests.Kernels;

/// <summary>Vectors and blocks with the sizes of AVX-512's, so that processors without it test these sizes too.</summary>
internal unsafe struct WideLanes(Vector512<float> values) : ILanes<WideLanes>
{
    private Vector512<float> _values = values;

    public static int Count => Avx512Lanes.Count;

    public static int BlockVectors => Avx512Lanes.BlockVectors;

    public static WideLanes operator +(WideLanes left, WideLanes right) => new(left._values + right._values);

    public static WideLanes operator -(WideLanes left, WideLanes right) => new(left._values - right._values);

    public static WideLanes operator *(WideLanes left, WideLanes right) => new(left._values * right._values);

    public static WideLanes operator *(float left, WideLanes right) => new(right._values * left);

    public static WideLanes Repeat(float value) => new(Vector512.Create(value));

    public static WideLanes Load(float* address) => new(Vector512.Load(address));

    public static WideLanes Load(float* address, int count)
    {
        var lanes = Vector512<float>.Zero;
        new Span<float>(address, Math.Min(count, Count)).CopyTo(new(&lanes, Count));
        return new(lanes);
    }

    public static void AddProduct(ref WideLanes sum, WideLanes left, WideLanes right) =>
        sum._values = Vector512.FusedMultiplyAdd(left._values, right._values, sum._values);

    public static WideLanes IfPositive(WideLanes sign, WideLanes value, WideLanes otherwise) =>
        new(
            Vector512.ConditionalSelect(Vector512.GreaterThan(sign._values, default), value._values, otherwise._values)
        );

    public readonly void Store(float* address) => _values.Store(address);

    public readonly void Store(float* address, int count)
    {
        var lanes = _values;
        new Span<float>(&lanes, Math.Min(count, Count)).CopyTo(new(address, Count));
    }
}
